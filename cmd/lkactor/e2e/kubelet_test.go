//go:build linux && integration

package e2e

import (
	"cmp"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/net/dns/dnsmessage"
)

const (
	apiServer = "https://127.0.0.1:6443"
	coreAPI   = "/api/v1/namespaces/lkactor/"
	// A pod with missingImage stays pending, as if its image could not be pulled.
	missingImage = "lkactor:missing"
)

// insecureClient skips certificate verification, as the kubelet's probes do.
var insecureClient = &http.Client{
	Timeout:   testTimeout,
	Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}},
}

type objectMeta struct {
	Name              string
	Namespace         string
	UID               string
	ResourceVersion   string
	DeletionTimestamp string
	Labels            map[string]string
}

// A pod has the fields of a Kubernetes Pod that the kubelet below implements, and its local state.
type pod struct {
	Metadata objectMeta
	Spec     struct {
		RestartPolicy   string
		SecurityContext struct{ RunAsUser, RunAsGroup, FSGroup int }
		Containers      [1]container
		Volumes         []struct {
			Name                  string
			PersistentVolumeClaim *struct{ ClaimName string }
			Secret                *struct {
				SecretName  string
				DefaultMode os.FileMode
			}
		}
	}

	*process
	ip     string
	status string
}

type container struct {
	Image         string
	Command, Args []string
	Env           []struct {
		Name, Value string
		ValueFrom   struct{ FieldRef struct{ FieldPath string } }
	}
	Ports []struct {
		Name          string
		ContainerPort int
	}
	VolumeMounts   []struct{ Name, MountPath string }
	StartupProbe   probe
	LivenessProbe  probe
	ReadinessProbe probe
}

type probe struct {
	HTTPGet struct{ Scheme, Port, Path string }
}

// passes reports whether one attempt of a probe succeeds.
func (p *pod) passes(probe probe) bool {
	get := probe.HTTPGet
	for _, port := range p.Spec.Containers[0].Ports {
		if port.Name != get.Port {
			continue
		}
		resp, err := insecureClient.Get(fmt.Sprintf("%s://%s:%d%s", get.Scheme, p.ip, port.ContainerPort, get.Path))
		if err != nil {
			return false
		}
		err = resp.Body.Close()
		return err == nil && resp.StatusCode == http.StatusOK
	}
	return false
}

// A kubelet runs the API server's pods as processes, each on a new IP address, and serves their DNS
// records. It acts only while the test calls its methods.
type kubelet struct {
	*shell
	pods    map[string]*pod // by name
	started int
	records atomic.Pointer[map[string]netip.Addr]
	// dnsReady enables DNS. While it is false, no name resolves.
	dnsReady atomic.Bool
}

// call makes an API request and returns the status code and body.
func (k *kubelet) call(method, path, body string) (int, []byte) {
	req, err := http.NewRequest(method, apiServer+path, strings.NewReader(body))
	check(k.t, err)
	req.Header.Set("Authorization", "Bearer admin")
	if method == "PATCH" {
		req.Header.Set("Content-Type", "application/merge-patch+json")
	}
	resp, err := insecureClient.Do(req)
	if err != nil {
		return 0, []byte(err.Error())
	}
	defer resp.Body.Close()
	data, err := io.ReadAll(resp.Body)
	check(k.t, err)
	return resp.StatusCode, data
}

// get reads an object and reports whether it succeeded.
func (k *kubelet) get(path string, object any) bool {
	code, data := k.call("GET", path, "")
	if code == http.StatusOK {
		check(k.t, json.Unmarshal(data, object))
	}
	return code == http.StatusOK
}

// syncUntil runs pods until done returns true.
func (k *kubelet) syncUntil(what string, done func() bool) {
	k.t.Helper()
	start := time.Now()
	for time.Since(start) < 2*testTimeout {
		var list struct{ Items []*pod }
		if k.get(coreAPI+"pods", &list) {
			k.stopDeleted(list.Items)
		}
		for _, p := range list.Items {
			k.syncPod(p)
		}
		k.syncRecords()
		if done() {
			k.t.Logf("waited %.1f s for %.60q", time.Since(start).Seconds(), what)
			return
		}
		time.Sleep(100 * time.Millisecond)
	}
	k.t.Fatal("timed out waiting for", what)
}

// stopDeleted stops the processes of the pods that are not in the list.
func (k *kubelet) stopDeleted(list []*pod) {
	for name, p := range k.pods {
		hasName := func(listed *pod) bool { return listed.Metadata.Name == name }
		if slices.ContainsFunc(list, hasName) {
			continue
		}
		if !exited(p.process) {
			p.stop()
		}
		delete(k.pods, name)
	}
}

// complete runs pods until p exits, and checks that it succeeded.
func (k *kubelet) complete(p *process) {
	k.t.Helper()
	k.syncUntil(p.script, func() bool { return exited(p) })
	p.exits(0, "")
}

func exited(p *process) bool {
	select {
	case <-p.done:
		return true
	default:
		return false
	}
}

func (k *kubelet) syncPod(p *pod) {
	if old := k.pods[p.Metadata.Name]; old != nil && old.Metadata.UID == p.Metadata.UID {
		p = old
	} else if old != nil {
		old.stop()
	}
	if p.Spec.Containers[0].Image == missingImage {
		return
	}
	volumes, ok := k.mount(p)
	if p.process == nil {
		if !ok { // each update makes the StatefulSet controller look for missing claims
			k.report(p, fmt.Sprintf(`"message": "waiting for volumes at %v"`, time.Now()))
			return
		}
		k.startPod(p, volumes)
	}

	phase := "Running"
	ready := "False"
	c := p.Spec.Containers[0]
	if exited(p.process) {
		if p.wait() != 0 || p.Spec.RestartPolicy == "Always" {
			k.t.Fatalf("pod %s exited with %d", p.Metadata.Name, p.wait())
		}
		phase = "Succeeded"
	}
	if p.passes(c.StartupProbe) && p.passes(c.ReadinessProbe) {
		ready = "True"
	}
	k.report(p, fmt.Sprintf(`"phase": %q, "podIP": %q, "conditions": [{"type": "Ready", "status": %q}]`,
		phase, p.ip, ready))
}

// report updates a pod's status. The request includes the pod's UID, so it fails if the pod has
// been replaced.
func (k *kubelet) report(p *pod, status string) {
	if status == p.status {
		return
	}
	patch := fmt.Sprintf(`{"metadata": {"uid": %q}, "status": {%s}}`, p.Metadata.UID, status)
	if code, _ := k.call("PATCH", coreAPI+"pods/"+p.Metadata.Name+"/status", patch); code == http.StatusOK {
		p.status = status
	}
}

// mount creates or updates a pod's volumes, which belong to root and the pod's fsGroup. It returns
// their directories by name, or false if a claim or Secret is missing.
func (k *kubelet) mount(p *pod) (dirs map[string]string, ok bool) {
	dirs = map[string]string{}
	for _, v := range p.Spec.Volumes {
		var source struct {
			Metadata objectMeta
			Data     map[string][]byte
		}
		if v.Secret != nil {
			ok = k.get(coreAPI+"secrets/"+v.Secret.SecretName, &source)
		} else {
			ok = k.get(coreAPI+"persistentvolumeclaims/"+v.PersistentVolumeClaim.ClaimName, &source)
		}
		if !ok || source.Metadata.DeletionTimestamp != "" {
			return nil, false
		}
		dir := filepath.Join(k.dir, source.Metadata.UID)
		dirs[v.Name] = dir
		isNewVolume := os.Mkdir(dir, 0o700) == nil
		if isNewVolume {
			check(k.t, os.Chown(dir, 0, p.Spec.SecurityContext.FSGroup))
			check(k.t, os.Chmod(dir, 0o770|os.ModeSetgid))
		}
		if v.Secret == nil {
			check(k.t, os.MkdirAll(dir+"/lost+found", 0o700))
			continue
		}

		version := dir + "/.." + source.Metadata.ResourceVersion
		isNewVersion := os.Mkdir(version, 0o750) == nil
		if isNewVersion {
			// Kubernetes updates a Secret volume by switching the link ..data.
			for name, data := range source.Data {
				check(k.t, os.WriteFile(version+"/"+name, data, v.Secret.DefaultMode))
				_ = os.Symlink("..data/"+name, dir+"/"+name) // exists after the first version
			}
			check(k.t, os.Symlink(version, dir+"/..next"))
			check(k.t, os.Rename(dir+"/..next", dir+"/..data"))
		}
	}
	return dirs, true
}

func (k *kubelet) startPod(p *pod, volumes map[string]string) {
	k.started++
	p.ip = fmt.Sprint("10.0.0.", 1+k.started)
	c := p.Spec.Containers[0]
	user := p.Spec.SecurityContext
	pairs := []string{"listen=:", "listen=" + p.ip + ":"}
	for _, m := range c.VolumeMounts {
		pairs = append(pairs, m.MountPath+"/", volumes[m.Name]+"/")
	}
	expand := func(s string) string { return strings.NewReplacer(pairs...).Replace(s) }

	fields := map[string]string{"metadata.name": p.Metadata.Name, "metadata.namespace": p.Metadata.Namespace}
	for key, value := range p.Metadata.Labels {
		fields["metadata.labels['"+key+"']"] = value
	}
	command := fmt.Sprintf("setpriv --reuid=%d --regid=%d --groups=%d --no-new-privs env -i PATH=%s:/bin",
		user.RunAsUser, user.RunAsGroup, cmp.Or(user.FSGroup, user.RunAsGroup), k.dir)
	for _, e := range c.Env {
		value := expand(e.Value)
		if path := e.ValueFrom.FieldRef.FieldPath; path != "" {
			value = fields[path]
		}
		pairs = append(pairs, "$("+e.Name+")", value)
		command += " '" + e.Name + "=" + value + "'"
	}
	if c.Command == nil {
		c.Command = []string{"lkactor"} // the image's entry point
	}
	for _, arg := range slices.Concat(c.Command, c.Args) {
		command += " '" + expand(arg) + "'"
	}
	p.process = k.startLogged(command)
	k.pods[p.Metadata.Name] = p
}

// startLogged starts a command, and logs the end of its output if the test fails.
func (k *kubelet) startLogged(command string) *process {
	p := k.start(command)
	k.t.Cleanup(func() {
		if k.t.Failed() {
			out := p.out.String()
			k.t.Logf("%s\n%s", command, out[max(0, len(out)-3000):])
		}
	})
	return p
}

// syncRecords derives DNS records from the ready endpoints of headless Services, as CoreDNS does.
// There is no kube-proxy, so the name of any other Service resolves to its endpoint.
func (k *kubelet) syncRecords() {
	var list struct {
		Items []struct {
			Metadata  objectMeta
			Endpoints []struct {
				Hostname   string
				Addresses  []netip.Addr
				Conditions struct{ Ready bool }
			}
		}
	}
	if !k.get("/apis/discovery.k8s.io/v1/namespaces/lkactor/endpointslices", &list) {
		return
	}
	records := map[string]netip.Addr{}
	for _, slice := range list.Items {
		service := slice.Metadata.Labels["kubernetes.io/service-name"] + "." + slice.Metadata.Namespace
		_, headless := slice.Metadata.Labels["service.kubernetes.io/headless"]
		for _, e := range slice.Endpoints {
			name := service + ".svc.cluster.local."
			if headless {
				name = e.Hostname + "." + name
			}
			if e.Conditions.Ready {
				records[name] = e.Addresses[0]
			}
		}
	}
	k.records.Store(&records)
}

// serveDNS answers queries until conn is closed.
func (k *kubelet) serveDNS(conn net.PacketConn) {
	buf := make([]byte, 1500)
	for {
		n, from, err := conn.ReadFrom(buf)
		if err != nil {
			return
		}
		var m dnsmessage.Message
		if err := m.Unpack(buf[:n]); err != nil {
			return
		}

		q := m.Questions[0]
		var ip netip.Addr
		if k.dnsReady.Load() {
			records := *k.records.Load()
			ip = records[q.Name.String()]
		}
		m.Response = true
		m.Authoritative = true
		if !ip.IsValid() {
			m.RCode = dnsmessage.RCodeNameError
		} else if q.Type == dnsmessage.TypeA {
			header := dnsmessage.ResourceHeader{Name: q.Name, Class: q.Class}
			m.Answers = []dnsmessage.Resource{{Header: header, Body: &dnsmessage.AResource{A: ip.As4()}}}
		}
		response, err := m.Pack()
		if err != nil {
			continue
		}
		_, _ = conn.WriteTo(response, from)
	}
}
