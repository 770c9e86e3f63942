//go:build linux && integration

package e2e

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/leasekeeper/lkactor/actors/client"
)

var memberPods = []string{"lkactor-0", "lkactor-1", "lkactor-2"}

func podEndpoint(name string) string { return name + ".lkactor.lkactor.svc:7411" }

// scriptWith returns the commands of the first block that contains text.
func scriptWith(t *testing.T, blocks []shellBlock, text string) string {
	t.Helper()
	return blocks[blockWith(t, blocks, text)].script
}

// TestKubernetes follows docs/guides/kubernetes.md on a real control plane. It needs root.
//
// No real pod runs, because the test stands in for the kubelet and DNS. It does not cover zones, the
// cron schedule, storage drivers, retaining or copying a volume, CoreDNS, kube-proxy, the probes'
// thresholds, seccomp, port forwarding, or pushing and pulling images.
func TestKubernetes(t *testing.T) {
	if os.Getenv(inNamespace) == "" {
		t.Parallel()
		// A private network and resolv.conf let the pods use their real names and ports.
		child := exec.Command("unshare", "--net", "--pid", "--kill-child", "--mount-proc",
			os.Args[0], "-test.run=^TestKubernetes$", "-test.v")
		child.Env = []string{inNamespace + "=1", "PATH=" + os.Getenv("PATH")}
		out, err := child.CombinedOutput()
		t.Logf("%s", out)
		check(t, err)
		return
	}
	k := startControlPlane(t)
	guide := parseBlocks(readDocument(t, "docs/guides/kubernetes.md"))
	runJob := scriptWith(t, guide, "create job export-now")
	addUser := scriptWith(t, guide, "key create reports")
	showStatus := strings.Replace(scriptWith(t, guide, "export LKACTOR_SERVER"), "localhost:7411", podEndpoint("lkactor-0"), 1)
	// The status fails while a member is missing, so it must not precede the steps that add one.
	asAdmin := strings.Replace(showStatus, "lkactor cluster status\n", "", 1)
	// The namespace is left over from the single server.
	createSecrets := strings.Replace(scriptWith(t, guide, "generic lkactor-members"), "kubectl create namespace lkactor\n", "", 1)
	apply := scriptWith(t, guide, "apply -k docs/deploy/cluster")
	restart := scriptWith(t, guide, "--for=condition=Ready &&")
	deleteVolume := scriptWith(t, guide, "delete --wait=false")
	replace := scriptWith(t, guide, "cluster replace")

	token := checkSingleServer(k, guide)

	k.dnsReady.Store(false)
	k.run(createSecrets, 0, "")
	checkValidation(k, "cluster", 4)
	checkAntiAffinity(k)

	applying := k.startScript(apply)
	for _, name := range memberPods {
		awaitUnready(k, name, "no such host")
	}
	k.dnsReady.Store(true)
	k.complete(applying)

	config := client.Config{TLS: &tls.Config{RootCAs: x509.NewCertPool()}}
	ca := k.run("cat lkactor-secrets/admin/ca.pem", 0, "(?s).*")
	config.TLS.RootCAs.AppendCertsFromPEM([]byte(ca))
	config.APIKey = k.run("cat lkactor-secrets/admin/api.key", 0, `\S+`)
	for _, name := range memberPods {
		config.Endpoints = append(config.Endpoints, podEndpoint(name))
	}
	stopLoad := startLoad(t, config, 4)
	defer stopLoad()
	k.complete(k.startScript(runJob))
	token = checkJobOutput(k, "export-now", token)
	k.complete(k.startScript(asAdmin + "lkactor once list exports/daily | grep -x export-now"))

	k.complete(k.startScript(asAdmin + addUser +
		"until lkactor run --api-key-file lkactor-secrets/reports.key --lock reports/a -- true; do sleep 0.5; done"))

	before := k.started
	k.complete(k.startScript(restart))
	if n := k.started - before; n != len(memberPods) {
		t.Fatalf("the rollout restarted %d pods", n)
	}
	awaitEviction(k, http.StatusCreated)

	k.complete(k.startScript(deleteVolume))
	awaitUnready(k, "lkactor-2", "lkactor cluster replace")
	awaitEviction(k, http.StatusTooManyRequests)
	k.complete(k.startScript(asAdmin + replace))
	k.await(showStatus, `^NAME.*\n(\S+ +\S+ +(leader|follower).*\n){3}$`)
	// The replaced member also answers for the time before it joined.
	k.complete(k.startScript(strings.Replace(asAdmin, "lkactor-0", "lkactor-2", 1) +
		"lkactor explain --lock reports/a | grep 'granted to'"))
	runAgain := strings.ReplaceAll(runJob, "export-now", "export-again")
	k.complete(k.startScript(runAgain))
	if next := checkJobOutput(k, "export-again", token); next != token+1 {
		t.Errorf("token %d follows token %d", next, token)
	}

	stopLoad()
	checkRestore(k, guide, asAdmin, runJob, token+1)
}

// checkSingleServer follows the blocks about the single server, moves another server's state to it,
// and finally deletes everything but the namespace. It returns the token of the example job.
func checkSingleServer(k *kubelet, guide []shellBlock) int64 {
	start := scriptWith(k.t, guide, "apply -k docs/deploy/single")
	runJob := strings.ReplaceAll(scriptWith(k.t, guide, "create job export-now"), "export-now", "export-single")
	restart := scriptWith(k.t, guide, "time kubectl")
	showStatus := strings.Replace(scriptWith(k.t, guide, "export LKACTOR_SERVER"), "localhost:7411", "lkactor.lkactor.svc:7411", 1)
	asAdmin := strings.Replace(showStatus, "lkactor cluster status\n", "", 1)

	k.syncRecords()
	k.dnsReady.Store(true)
	k.complete(k.startScript(start))
	// Check the manifest's token floor now, because a restore sets its own.
	k.run(asAdmin+"lkactor run --lock fresh -- printenv LKACTOR_TOKEN", 0, `^\d{16}\n`)
	checkMoveToSingleServer(k, guide, asAdmin)
	k.complete(k.startScript(runJob))
	token := checkJobOutput(k, "export-single", 1)
	k.run(showStatus, 0, "standalone")

	job := k.startScript(asAdmin +
		"lkactor run --lock kept --ttl 2m -- sh -c 'echo started; until test -e restarted; do sleep 0.1; done'")
	job.await("started")
	before := k.started
	k.complete(k.startScript(restart))
	if n := k.started - before; n != 1 {
		k.t.Fatalf("the rollout restarted %d pods", n)
	}
	k.complete(k.startScript(asAdmin + "lkactor locks kept | grep ' held '; touch restarted"))
	k.complete(job)
	checkUpdateAfterWrongTag(k)

	k.complete(k.startScript(`kubectl delete -k docs/deploy/single
		kubectl -n lkactor delete pods,pvc,secrets,endpointslices --all
		rm -r lkactor-secrets`))
	checkValidation(k, "single", 3)
	return token
}

// checkUpdateAfterWrongTag checks that an update replaces the single server's pod even if that pod
// has never been ready.
func checkUpdateAfterWrongTag(k *kubelet) {
	k.run("kubectl -n lkactor set image statefulset/lkactor lkactor="+missingImage, 0, "")
	k.syncUntil("a pod with the wrong tag", func() bool {
		var p pod
		return k.get(coreAPI+"pods/lkactor-0", &p) && p.Spec.Containers[0].Image == missingImage
	})
	k.complete(k.startScript(`kubectl apply -k docs/deploy/single
		kubectl -n lkactor rollout status statefulset/lkactor`))
	k.run("kubectl -n lkactor get pod/lkactor-0", 0, " Running ")
}

// checkValidation checks that the API server accepts the manifests and rejects broken copies.
func checkValidation(k *kubelet, dir string, objects int) {
	const create = " all.yaml | kubectl create --dry-run=server --validate=strict --warnings-as-errors -f -"
	k.run("kubectl kustomize docs/deploy/"+dir+" >all.yaml; cat"+create, 0,
		fmt.Sprintf(`^(.* created .*\n){%d}$`, objects))
	k.run("sed s/readinessProbe/readynessProbe/"+create, 1, "unknown field .*readynessProbe")
	k.await("sed 's/runAsUser: .*/runAsUser: 0/'"+create, `violate PodSecurity "restricted.*runAsUser=0`)
}

// checkAntiAffinity offers the scheduler two nodes for three pods with the members' labels and
// affinity. The pods are in the default namespace, so they never run.
func checkAntiAffinity(k *kubelet) {
	scheduler := k.startLogged("kube-scheduler --kubeconfig=kubeconfig --leader-elect=false --secure-port=0")
	defer scheduler.kill()
	k.await("kubectl get serviceaccount default -o name", "^serviceaccount/")
	k.run(`jq -n '("a", "b") | {apiVersion: "v1", kind: "Node", status: {allocatable: {pods: "10"}},
			metadata: {name: ., labels: {"kubernetes.io/hostname": .}}}' | kubectl create -f -
		kubectl create --dry-run=client -o json -f all.yaml |
		jq 'select(.kind == "StatefulSet").spec | .template as $pod | range(.replicas) |
			{apiVersion: "v1", kind: "Pod", metadata: {name: "member-\(.)", labels: $pod.metadata.labels}, spec: {
				affinity: $pod.spec.affinity, tolerations: [{operator: "Exists"}], containers: [{name: "c", image: "c"}]
			}}' | kubectl create -f -`, 0, "")
	k.await(`kubectl get pods -o json |
		jq -c '[.items[] | .spec.nodeName // .status.conditions[0].message] | sort'`,
		`^\["0/2 nodes .* anti-affinity rules.*","a","b"\]`)
}

// awaitUnready waits until a member logs why it cannot join. It must be live but not ready.
func awaitUnready(k *kubelet, name, reason string) {
	k.syncUntil(name+" to log "+reason, func() bool {
		return k.pods[name] != nil && strings.Contains(k.pods[name].out.String(), reason)
	})
	p := k.pods[name]
	c := p.Spec.Containers[0]
	live := p.passes(c.StartupProbe) && p.passes(c.LivenessProbe)
	if !live || p.passes(c.ReadinessProbe) {
		k.t.Fatalf("%s must fail only its readiness probe", name)
	}
}

// awaitEviction waits until a dry run of evicting lkactor-0 returns the given status code.
func awaitEviction(k *kubelet, want int) {
	k.syncUntil(fmt.Sprint("an eviction to return ", want), func() bool {
		code, _ := k.call("POST", coreAPI+"pods/lkactor-0/eviction?dryRun=All",
			`{"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "lkactor-0"}}`)
		return code == want
	})
}

// checkJobOutput returns the token of a job that has succeeded, which must be above previous.
func checkJobOutput(k *kubelet, job string, previous int64) int64 {
	name := k.run("kubectl -n lkactor get pods -o name -l job-name="+job, 0, `pod/(\S+)`)
	k.pods[name].exits(0, "")
	digits := k.pods[name].await(`exporting with token (\d+)\n`)
	token, err := strconv.ParseInt(digits, 10, 64)
	check(k.t, err)
	if token <= previous {
		k.t.Errorf("%s has token %d, want one above %d", job, token, previous)
	}
	return token
}

// startControlPlane starts etcd, the API server, the controllers and DNS. The caller must have its
// own network and mount namespaces.
func startControlPlane(t *testing.T) *kubelet {
	k := &kubelet{shell: newDefaultShell(t), pods: map[string]*pod{}}
	k.program = "bash"
	docs, err := filepath.Abs("../../../docs")
	check(t, err)
	k.env = append(k.env, "HOME="+k.dir, "KUBECONFIG="+k.dir+"/kubeconfig", "DOCS="+docs)
	k.write("resolv.conf", "nameserver 127.0.0.1\noptions ndots:5\n"+
		"search lkactor.svc.cluster.local svc.cluster.local cluster.local\n")
	k.write("users.csv", "admin,admin,1,system:masters\n")
	k.write("kubeconfig", `{current-context: test,
		contexts: [{name: test, context: {cluster: test, user: admin}}],
		clusters: [{name: test, cluster: {server: "`+apiServer+`", insecure-skip-tls-verify: true}}],
		users: [{name: admin, user: {token: admin}}]}`)
	k.run(`type etcd kube-apiserver kube-controller-manager kube-scheduler kubectl jq
		ip link set lo up
		ip address add 10.0.0.1/24 dev lo
		mount --bind resolv.conf /etc/resolv.conf
		ln -s "$DOCS" docs
		cp "$(command -v lkactor)" .
		chmod a+rx . .. lkactor resolv.conf
		openssl ecparam -name prime256v1 -genkey -noout -out accounts.key`, 0, "")
	dns, err := net.ListenPacket("udp", "127.0.0.1:53")
	check(t, err)
	t.Cleanup(func() { _ = dns.Close() })
	go k.serveDNS(dns)

	k.startLogged("etcd --unsafe-no-fsync")
	await(t, `"health":"true"`, func() string { return httpGet("http://127.0.0.1:2379/health") })
	k.startLogged(`kube-apiserver --etcd-servers=http://127.0.0.1:2379 --advertise-address=10.0.0.1 \
		--service-cluster-ip-range=10.1.0.0/24 --cert-dir=. --token-auth-file=users.csv \
		--service-account-issuer=test --service-account-{key,signing-key}-file=accounts.key`)
	k.syncUntil("the API server", func() bool {
		code, _ := k.call("GET", "/readyz", "")
		return code == http.StatusOK
	})
	k.startLogged(`kube-controller-manager --kubeconfig=kubeconfig --leader-elect=false --secure-port=0 \
		--controllers=statefulset,job,disruption,endpointslice,serviceaccount,pvc-protection`)
	return k
}
