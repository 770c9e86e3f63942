package command

import (
	"strings"
	"testing"
)

const twoHolders = `2026-11-03T02:00:00Z granted lock=l owner=a ttl=60s
2026-11-03T02:00:10Z granted lock=l owner=b ttl=60s
2026-11-03T02:00:20Z renewed lock=l owner=a ttl=60s
`

// Each exit code, and what is said with it.
func TestCheck(t *testing.T) {
	right := strings.ReplaceAll(twoHolders, "owner=b", "owner=a") + "2026-11-03T02:00:25Z released lock=l owner=a\n"
	at := files(t, map[string]string{"wrong.log": twoHolders, "right.log": right, "other.log": "hello\nworld\n", "empty.log": "", "evil.log": strings.ReplaceAll(twoHolders, "owner=b", "owner=\x1b]0;b\a\u202e")})
	for _, x := range []struct {
		args string
		code int
		want string
	}{
		{at("right.log"), ExitOK, "2 grants, 1 release, 1 renewal of 1 lock by 1 owner, 0 lines not understood\nNo fault found."},
		{at("wrong.log"), ExitFailed, "b got the lock while a had it"},
		{at("wrong.log") + " --json", ExitFailed, `"fault":"two holders at once"`},
		{at("wrong.log") + " --map owner=nobody", ExitOK, "No event with owner: see --map owner=..."},
		{at("evil.log"), ExitFailed, `\x1b]0;b\a\u202e`},
		{at("other.log"), ExitData, "Say where things stand"},
		{at("empty.log"), ExitData, "the log is empty"},
		{at("missing.log"), ExitData, "no such file"},
		{"", ExitUsage, "check takes one LOG, not 0"},
		{at("wrong.log") + " --map lock", ExitUsage, "NAME=SOURCE"},
		{at("wrong.log") + " --map lock=~(", ExitUsage, "missing closing )"},
		{at("wrong.log") + " --preset etcd", ExitUsage, "consul, kubernetes, redisson, shedlock"},
		{at("wrong.log") + " --zone Atlantis", ExitUsage, "Atlantis"},
	} {
		code, stdout, stderr := invoke(t, append([]string{"check"}, strings.Fields(x.args)...), nil)
		if code != x.code || !strings.Contains(stdout+stderr, x.want) || strings.ContainsAny(stdout+stderr, "\x1b\a\u202e") {
			t.Errorf("%s: exit code %d, want %d with %q\n%s%s", x.args, code, x.code, x.want, stdout, stderr)
		}
	}
}
