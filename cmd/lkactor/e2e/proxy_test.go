//go:build linux && integration

package e2e

import (
	"os"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"
)

// nginxMain runs the file "site" as an ordinary user, in the foreground.
const nginxMain = `daemon off; master_process off; pid nginx.pid; events {}
http {
	access_log off;
	client_body_temp_path temp; proxy_temp_path temp;
	fastcgi_temp_path temp; uwsgi_temp_path temp; scgi_temp_path temp;
	include site;
}`

// TestBehindProxy runs the example configurations in front of a cluster.
func TestBehindProxy(t *testing.T) {
	t.Parallel()
	const nginx = `nginx -e stderr -p "$PWD" -c "$PWD/main"`
	for _, proxy := range []struct{ name, example, omit, command string }{
		{"nginx", "nginx.conf", "", nginx},
		{"nginx defaults", "nginx.conf", ` http2|(keepalive|proxy_http|proxy_set|proxy_connect|least_conn).*`, nginx},
		{"HAProxy", "haproxy.cfg", "", "haproxy -db -n 1000 -f site"},
	} {
		t.Run(proxy.name, func(t *testing.T) {
			t.Parallel()
			c := newCluster(t, onLoopback)
			front := freeAddress()
			c.run(`lkactor key create ops --auth-file auth.yaml --role admin > key
				cp a.pem proxy.pem; cp a.key proxy.key; cat a.pem a.key > proxy-bundle.pem`, 0, "")
			c.env = append(c.env, "LKACTOR_AUTH_FILE=auth.yaml", "LKACTOR_BEHIND_PROXY=true",
				"LKACTOR_API_KEY_FILE=key")
			c.startMembers("lkactor", memberNames...)
			c.awaitHealthy()

			example, err := os.ReadFile("../../../docs/deploy/" + proxy.example)
			check(t, err)
			c.write("main", nginxMain)
			site := regexp.MustCompile(proxy.omit).ReplaceAllString(string(example), "")
			localize := strings.NewReplacer(
				":443", front,
				"443", front,
				"/etc/lkactor", c.dir,
				"10.0.0.1:7411", c.endpoints[0],
				"10.0.0.2:7411", c.endpoints[1],
				"10.0.0.3:7411", c.endpoints[2],
			)
			c.write("site", localize.Replace(site))
			c.running["the proxy"] = c.start("env PATH=$PATH:/usr/sbin " + proxy.command)
			c.env = append(c.env, "LKACTOR_SERVER="+front, "LKACTOR_CA=ca.pem")
			c.awaitHealthy()

			testConsoleBehindProxy(c.shell)
			testJobsBehindProxy(c, proxy.omit == "")
		})
	}
}

const (
	curlNoKey  = `curl -sN --noproxy '*' --cacert ca.pem -H content-type:application/json `
	curlJSON   = curlNoKey + `-H "Authorization: Bearer $(cat key)" `
	serviceURL = ` https://$LKACTOR_SERVER/lkactor.v1.LockService/`
)

// testConsoleBehindProxy sends what a browser would.
func testConsoleBehindProxy(sh *shell) {
	const origin = `-H "Origin: https://$LKACTOR_SERVER" `
	sh.await(curlNoKey+origin+"https://$LKACTOR_SERVER/", "<html")
	sh.await(curlNoKey+origin+"-d {}"+serviceURL+"ListLocks", "unauthenticated")
	sh.await(curlJSON+origin+"-d {}"+serviceURL+"ListLocks", `"locks"`)
}

func testJobsBehindProxy(c *cluster, avoidsFrozen bool) {
	holder := c.holder("--lock L")
	waiter := c.waiter("next", "--lock L")
	// The stream stays open, so its messages arrive only if the proxy does not buffer them.
	c.start(curlJSON + `-d '{"afterRevision": 0}'` + serviceURL + "Watch").await("EVENT_TYPE_QUEUED")
	c.await("lkactor backup state.backup && echo saved", "saved")

	c.transferLeader("a")
	c.running["a"].signal(syscall.SIGSTOP)
	c.run("lkactor run --lock other -- true", 0, "")
	if avoidsFrozen {
		testKeepAlivesAvoidFrozenMember(c.shell)
	}
	holder.finish(0, "token=1")
	waiter.await("token=2")
	c.running["a"].kill()
	c.run("lkactor locks", 0, "next")
	waiter.finish(0, "")
}

// testKeepAlivesAvoidFrozenMember sends keepalives until many in a row are answered, which would
// never happen behind a round-robin proxy. Like a client, it sends the next keepalive without
// canceling a slow one.
func testKeepAlivesAvoidFrozenMember(sh *shell) {
	const (
		inARow     = 12
		retryAfter = 250 * time.Millisecond
	)
	calls := []string{
		`-d {}` + serviceURL + "KeepAlive",
		`-d '{"requests": [{"keepAlive": {}}]}' -H 'Lkactor-Immediate: 1'` + serviceURL + "Batch",
	}
	giveUp := time.After(testTimeout / 2) // before proxy_read_timeout marks the member as failed
	var sent []*process
	for {
		p := sh.start(curlJSON + calls[len(sent)%len(calls)])
		sent = append(sent, p)
		select {
		case <-p.done:
		case <-time.After(retryAfter):
		case <-giveUp:
			sh.t.Fatal("the proxy keeps sending keepalives to the frozen member")
		}
		answered := 0 // a late answer counts too, because the frozen member never sends one
		for _, p := range sent {
			// A live member rejects the missing session ID.
			if !strings.Contains(p.out.String(), "REASON_INVALID_ARGUMENT") {
				answered = 0
				continue
			}
			answered++
			if answered == inARow {
				return
			}
		}
	}
}
