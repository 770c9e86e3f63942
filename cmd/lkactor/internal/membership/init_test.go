package membership

import (
	"bytes"
	"crypto/tls"
	"fmt"
	"io"
	"log"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"
	"unsafe"

	"github.com/leasekeeper/lkactor/actors/durable"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func runCluster(t *testing.T, args ...string) {
	t.Helper()
	cmd := NewCluster()
	cmd.SetArgs(args)
	cmd.SetOut(io.Discard)
	must(t, cmd.Execute())
}

// initTwoClusters changes to a new directory with the unrelated clusters "ours" and "theirs".
func initTwoClusters(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, dir := range []string{"ours", "theirs"} {
		runCluster(t, "init", dir, "--members", "a=localhost,b=localhost")
	}
}

func copyFile(t *testing.T, from, to string) {
	t.Helper()
	data, err := os.ReadFile(from)
	must(t, err)
	must(t, os.WriteFile(to, data, 0o600))
}

func TestSharedNameIsOnlyInServerCertificates(t *testing.T) {
	const name = "locks.example.com"
	t.Chdir(t.TempDir())
	wantName := func(dir string, members ...string) {
		t.Helper()
		for _, m := range members {
			for file, want := range map[string]bool{"server": true, "member": false} {
				base := filepath.Join(dir, m, file)
				pair, err := tls.LoadX509KeyPair(base+".pem", base+".key")
				must(t, err)
				must(t, pair.Leaf.VerifyHostname("host-"+m))
				if got := pair.Leaf.VerifyHostname(name) == nil; got != want {
					t.Errorf("%s.pem has the names %v", base, pair.Leaf.DNSNames)
				}
			}
		}
	}
	runCluster(t, "init", "first", "--members", "a=host-a,b=host-b,c=host-c", "--shared-name", name)
	wantName("first", "a", "b", "c")
	runCluster(t, "update", "first", "--members", "a=host-a,b=host-b,d=host-d")
	wantName("first", "a", "b", "d")

	runCluster(t, "init", "later", "--members", "a=host-a,b=host-b")
	runCluster(t, "update", "later", "--shared-name", name)
	wantName("later", "a", "b")
	runCluster(t, "update", "later")
	wantName("later", "a", "b")
}

func TestLoadTLSNamesTheBadFile(t *testing.T) {
	tests := map[string]func(t *testing.T){
		"open ours/a/member.key": func(t *testing.T) {
			must(t, os.Remove("ours/a/member.key"))
		},
		"ours/a/cluster-ca.pem: no PEM certificate found": func(t *testing.T) {
			must(t, os.Truncate("ours/a/cluster-ca.pem", 0))
		},
		"ours/a/member.pem: a PEM block is truncated": func(t *testing.T) {
			must(t, os.Truncate("ours/a/member.pem", 100))
		},
		"ours/a/member.key is not the key of ours/a/member.pem": func(t *testing.T) {
			copyFile(t, "ours/b/member.key", "ours/a/member.key")
		},
		"ours/a/member.pem, given the CA in ours/a/cluster-ca.pem: x509": func(t *testing.T) {
			copyFile(t, "theirs/a/cluster-ca.pem", "ours/a/cluster-ca.pem")
		},
		`certificate "a" has expired`: func(*testing.T) {
			time.Sleep(11 * 365 * 24 * time.Hour)
		},
	}
	for want, corrupt := range tests {
		synctest.Test(t, func(t *testing.T) {
			initTwoClusters(t)
			corrupt(t)
			_, err := durable.LoadTLS("ours/a")
			for _, part := range []string{want, "'lkactor cluster update'"} {
				if !strings.Contains(filepath.ToSlash(fmt.Sprint(err)), part) {
					t.Errorf("got error %v, want %q in it", err, part)
				}
			}
		})
	}
}

func TestLoadTLSCopiesBorrowedDirectory(t *testing.T) {
	initTwoClusters(t)
	buffer := []byte("ours/a")
	load, err := durable.LoadTLS(unsafe.String(&buffer[0], len(buffer)))
	must(t, err)
	copy(buffer, "ours/b")
	if name := load().Certificates[0].Leaf.Subject.CommonName; name != "a" {
		t.Errorf("got the certificate of member %q, want that of a", name)
	}
}

func TestLoadTLSFollowsRenewal(t *testing.T) {
	initTwoClusters(t)
	var logged bytes.Buffer
	defer log.SetOutput(log.Writer())
	log.SetOutput(&logged)
	load, err := durable.LoadTLS("ours/a")
	must(t, err)
	wantCertificateOf := func(dir string) {
		t.Helper()
		want, err := tls.LoadX509KeyPair(dir+"/member.pem", dir+"/member.key")
		must(t, err)
		if !load().Certificates[0].Leaf.Equal(want.Leaf) {
			t.Fatalf("the certificate is not the one in %s", dir)
		}
	}
	wantCertificateOf("ours/a")
	runCluster(t, "update", "ours")
	wantCertificateOf("ours/a")

	// A copy that is half done leaves the renewed certificate in use.
	must(t, os.CopyFS("renewed", os.DirFS("ours/a")))
	for _, name := range []string{"member.pem", "member.key"} {
		copyFile(t, "theirs/a/"+name, "ours/a/"+name)
		wantCertificateOf("renewed")
		wantCertificateOf("renewed")
	}
	if n := strings.Count(logged.String(), "keeping the previous"); n != 2 {
		t.Errorf("got %d warnings, want one for each of two problems:\n%s", n, &logged)
	}

	// The new certificate is valid only with the new CA.
	copyFile(t, "theirs/a/cluster-ca.pem", "ours/a/cluster-ca.pem")
	wantCertificateOf("theirs/a")

	// A problem that was solved is news when it comes back.
	copyFile(t, "renewed/cluster-ca.pem", "ours/a/cluster-ca.pem")
	wantCertificateOf("theirs/a")
	if n := strings.Count(logged.String(), "keeping the previous"); n != 3 {
		t.Errorf("got %d warnings, want a third one:\n%s", n, &logged)
	}
}
