//go:build integration && linux

package e2e

import (
	"crypto/rand"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/leasekeeper/lkactor/actors/testutil/miniotest"
)

func TestPublishOnMinIO(t *testing.T) {
	store := miniotest.Start(t)
	run := func(name string, test func(*testing.T, *shell)) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			sh := newShell(t)
			sh.env = append(sh.env, store.Env...)
			test(t, sh)
		})
	}
	run("SameAsLocal", func(t *testing.T, sh *shell) {
		sh.serve("--memory")
		testPublishing(sh, "s3://exports/same", func(url string) string {
			return store.Objects(t, url)[""]
		})
		sh.run("AWS_REGION= lkactor resolve $DEST", 0, "^s3://")
		sh.run("AWS_SECRET_ACCESS_KEY=wrong lkactor resolve $DEST", 77, "credentials")
		sh.run("lkactor resolve s3://missing/daily", 78, "bucket does not exist")
	})
	run("Document", func(_ *testing.T, sh *shell) {
		runBlocks(sh, shellBlocks(sh, "docs/guides/publishing.md"))
	})
	run("ExitStatus", func(t *testing.T, sh *shell) { testExitStatusAfterFault(t, sh, store) })
	run("Encryption", func(t *testing.T, sh *shell) { testEncryptionFlag(t, sh, store) })
	run("BoundedMemory", func(t *testing.T, sh *shell) { testBoundedMemory(t, sh, store) })
	for _, signal := range []syscall.Signal{syscall.SIGSTOP, syscall.SIGTERM, syscall.SIGKILL} {
		run(signal.String(), func(t *testing.T, sh *shell) {
			testSignalDuringUpload(t, sh, store, signal)
		})
	}
}

func testExitStatusAfterFault(t *testing.T, sh *shell, store *miniotest.Server) {
	var lost atomic.Bool
	proxy := store.Proxy(t, func(w http.ResponseWriter, r *http.Request, store http.Handler) {
		switch request := r.Method + " " + r.URL.Path; {
		case request == "PUT /exports/denied/manifest.json":
			http.Error(w, "<Error><Code>AccessDenied</Code></Error>", http.StatusForbidden)
		case strings.HasPrefix(request, "DELETE /exports/unprunable/"):
			http.Error(w, "<Error><Code>AccessDenied</Code></Error>", http.StatusForbidden)
		case request == "GET /exports/truncated/manifest.json":
			w.Header().Set("Last-Modified", time.Now().UTC().Format(http.TimeFormat))
			w.Header().Set("Content-Length", "100")
		case strings.HasPrefix(request, "POST /exports/lost/") && r.URL.Query().Has("uploadId"):
			if lost.Swap(true) {
				store.ServeHTTP(w, r)
				return
			}
			store.ServeHTTP(httptest.NewRecorder(), r)
			panic(http.ErrAbortHandler)
		default:
			store.ServeHTTP(w, r)
		}
	})
	sh.env = append(sh.env, proxy.Env...)
	sh.env = append(sh.env, "LKACTOR_SCOPE=a", "LKACTOR_TOKEN=1")
	sh.run("touch small; truncate -s 17M big", 0, "")
	sh.run("lkactor publish small s3://exports/denied", 77, "policy")
	sh.run("lkactor publish small s3://exports/truncated", 69, "unexpected EOF")
	sh.run("lkactor publish big s3://exports/lost", 69, "upload does not exist")
	sh.run("lkactor publish small s3://exports/unprunable", 0, "")
	sh.run("LKACTOR_TOKEN=2 lkactor publish --keep 1 --grace 0s small s3://exports/unprunable", 0, "pruning failed")
}

func testEncryptionFlag(t *testing.T, sh *shell, store *miniotest.Server) {
	const header = "X-Amz-Server-Side-Encryption"
	var sent atomic.Value
	proxy := store.Proxy(t, func(w http.ResponseWriter, r *http.Request, store http.Handler) {
		switch {
		case r.Method != http.MethodPut:
			store.ServeHTTP(w, r)
		case r.Header.Get(header) == "":
			http.Error(w, "<Error><Code>AccessDenied</Code></Error>", http.StatusForbidden)
		case strings.HasPrefix(r.URL.Path, "/exports/no-kms/"):
			http.Error(w, "<Error><Code>NotImplemented</Code></Error>", http.StatusNotImplemented)
		default:
			sent.Store(r.Header.Get(header) + " " + r.Header.Get(header+"-Aws-Kms-Key-Id"))
			store.ServeHTTP(w, r)
		}
	})
	sh.env = append(sh.env, proxy.Env...)
	sh.env = append(sh.env, "LKACTOR_SCOPE=a", "LKACTOR_TOKEN=1")
	sh.run("echo rows > data; lkactor publish data s3://exports/encrypted", 77, "--sse")
	for mode, want := range map[string]string{
		"AES256":  "AES256 ",
		"aws:kms": "aws:kms ",
		"aws:kms:arn:aws:kms:" + miniotest.KMSKey: "aws:kms arn:aws:kms:" + miniotest.KMSKey,
	} {
		sh.run("lkactor publish --sse "+mode+" data s3://exports/encrypted", 0, "^s3://")
		if got := sent.Load(); got != want {
			t.Errorf("--sse %s sent %q, want %q", mode, got, want)
		}
	}
	sh.run("lkactor resolve s3://exports/encrypted", 0, "^s3://")
	sh.run("lkactor publish --sse aws:kms data s3://exports/no-kms", 78, "lacks either this encryption")
	sh.run("lkactor publish --sse aws:kms: data s3://exports/encrypted", 64, "aws:kms:KEY")
	sh.run("lkactor publish --sse AES256 data local", 64, "--sse applies only")
}

// testBoundedMemory reads the publisher's peak memory while a proxy blocks its commit. It cannot
// use the rusage of the child process, which would include the memory of the test process.
func testBoundedMemory(t *testing.T, sh *shell, store *miniotest.Server) {
	const (
		fileMiB  = 256
		limitMiB = 100
	)
	var uploaded atomic.Bool
	proxy := store.Proxy(t, func(w http.ResponseWriter, r *http.Request, store http.Handler) {
		if r.Method == http.MethodPut && strings.HasSuffix(r.URL.Path, "manifest.json") {
			uploaded.Store(true)
			<-r.Context().Done()
			return
		}
		store.ServeHTTP(w, r)
	})
	sh.env = append(sh.env, proxy.Env...)
	sh.env = append(sh.env, "LKACTOR_SCOPE=a", "LKACTOR_TOKEN=1")
	sh.run(fmt.Sprintf("truncate -s %dM big", fileMiB), 0, "")
	p := sh.start("lkactor publish big s3://exports/memory")
	await(t, "^true", func() string { return fmt.Sprint(uploaded.Load(), &p.out) })
	peak := sh.run(fmt.Sprintf("cat /proc/%d/status", p.cmd.Process.Pid), 0, `VmHWM:\s*(\d+)`)
	peakKiB, err := strconv.Atoi(peak)
	check(t, err)
	if peakKiB>>10 >= limitMiB {
		t.Errorf("publishing %d MiB used %d MiB of memory, want less than %d", fileMiB, peakKiB>>10, limitMiB)
	}
}

// testSignalDuringUpload freezes, interrupts or kills a publisher in a multipart upload, and lets
// a successor overtake it.
func testSignalDuringUpload(t *testing.T, sh *shell, store *miniotest.Server, signal syscall.Signal) {
	prefix := fmt.Sprintf("signal-%d/", signal)
	sh.env = append(sh.env, "LKACTOR_SCOPE=daily", "DEST=s3://exports/"+strings.TrimSuffix(prefix, "/"))
	wantCurrent := func(content string, uploads int) {
		t.Helper()
		location := sh.run("lkactor resolve $DEST", 0, ".+")
		got := store.Objects(t, location)[""]
		if n := store.Uploads(t, prefix); got != content || n != uploads {
			t.Errorf("readers see %q with %d uploads pending, want %q and %d", got, n, content, uploads)
		}
	}
	sh.run("printf old > old; printf new > new; truncate -s 17M big; LKACTOR_TOKEN=1 lkactor publish old $DEST", 0, "")

	var uploading atomic.Bool
	resume := make(chan struct{})
	proxy := store.Proxy(t, func(w http.ResponseWriter, r *http.Request, store http.Handler) {
		if r.URL.Query().Has("partNumber") {
			uploading.Store(true)
			select {
			case <-resume:
			case <-r.Context().Done():
				return
			}
		}
		store.ServeHTTP(w, r)
	})
	slow := sh.start("env " + strings.Join(proxy.Env, " ") + " LKACTOR_TOKEN=2 lkactor publish big $DEST")
	await(t, "^true", func() string { return fmt.Sprint(uploading.Load(), &slow.out) })
	slow.signal(signal)
	if signal == syscall.SIGTERM {
		slow.exits(130, "interrupted")
		wantCurrent("old", 0)
	} else {
		wantCurrent("old", 1)
	}

	sh.run("LKACTOR_TOKEN=3 lkactor publish --keep 1 --grace 0s new $DEST", 0, "^s3://")
	if signal == syscall.SIGSTOP {
		close(resume)
		slow.signal(syscall.SIGCONT)
		slow.exits(79, "stale token 2.* token 3")
	}
	wantCurrent("new", 0)
	if n := len(store.Objects(t, prefix+"versions/")); n != 1 {
		t.Errorf("%d versions remain, want 1", n)
	}
}

// BenchmarkPublish compares lkactor publish with a plain minio-go upload of a 2 GiB file. Each
// iteration runs both, in alternating order. It reports the median ratio and the peak memory.
// MinIO frees space lazily, so allow 4 GiB of disk per iteration.
func BenchmarkPublish(b *testing.B) {
	must := func(err error) {
		b.Helper()
		if err != nil {
			b.Fatal(err)
		}
	}
	ctx := b.Context()
	store := miniotest.Start(b)
	program := filepath.Join(b.TempDir(), "lkactor")
	must(exec.Command("go", "build", "-o", program, "..").Run())
	file, err := os.CreateTemp(b.TempDir(), "data")
	must(err)
	_, err = io.CopyN(file, rand.Reader, 2<<30)
	must(err)
	must(file.Sync())
	must(file.Close())

	var peakKiB int64
	plain := func() (key string) {
		_, err := store.Client.FPutObject(ctx, miniotest.Bucket, "plain", file.Name(), minio.PutObjectOptions{})
		must(err)
		return "plain"
	}
	publish := func() (key string) {
		cmd := exec.Command(program, "publish", file.Name(), "s3://exports/fenced")
		cmd.Env = append([]string{"LKACTOR_SCOPE=a", "LKACTOR_TOKEN=1"}, store.Env...)
		cmd.Stderr = os.Stderr
		location, err := cmd.Output()
		must(err)
		usage := cmd.ProcessState.SysUsage().(*syscall.Rusage)
		peakKiB = max(peakKiB, int64(usage.Maxrss))
		return strings.TrimPrefix(strings.TrimSpace(string(location)), "s3://exports/")
	}
	seconds := func(upload func() string) float64 {
		start := time.Now()
		key := upload()
		elapsed := time.Since(start)
		must(store.Client.RemoveObject(ctx, miniotest.Bucket, key, minio.RemoveObjectOptions{}))
		return elapsed.Seconds()
	}

	var ratios []float64
	for b.Loop() {
		var plainTime, publishTime float64
		if len(ratios)%2 == 0 {
			plainTime = seconds(plain)
			publishTime = seconds(publish)
		} else {
			publishTime = seconds(publish)
			plainTime = seconds(plain)
		}
		b.Logf("plain %.2f s, publish %.2f s", plainTime, publishTime)
		ratios = append(ratios, publishTime/plainTime)
	}
	slices.Sort(ratios)
	b.ReportMetric(ratios[len(ratios)/2], "publish/plain")
	b.ReportMetric(float64(peakKiB)/1024, "peak-MiB")
}
