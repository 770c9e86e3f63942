//go:build integration && linux

package s3fence

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/encrypt"
	"github.com/rogpeppe/go-internal/txtar"

	"github.com/leasekeeper/lkactor/actors/fence"
	"github.com/leasekeeper/lkactor/actors/fence/internal/versions"
	"github.com/leasekeeper/lkactor/actors/testutil/miniotest"
)

func TestMinIO(t *testing.T) {
	server := miniotest.Start(t)
	for name, test := range map[string]func(harness){
		"FilesKeepTheirNames":         testFilesKeepTheirNames,
		"RejectionWritesNothing":      testRejectionWritesNothing,
		"OvertakenAtCommit":           testOvertakenAtCommit,
		"OvertakenByLowerTokens":      testOvertakenByLowerTokens,
		"ScopesRaceForOwnership":      testScopesRaceForOwnership,
		"HighestTokenWinsRace":        testHighestTokenWinsRace,
		"LostResponse":                testLostResponse,
		"LostResponseOfPrunedVersion": testLostResponseOfPrunedVersion,
		"HolderPrunesOwnVersions":     testHolderPrunesOwnVersions,
		"DelayedCommitFindsItsData":   testDelayedCommitFindsItsData,
		"ConflictIsRetried":           testConflictIsRetried,
		"IgnoredConditionsAreRefused": testIgnoredConditionsAreRefused,
		"InvalidManifestIsRefused":    testInvalidManifestIsRefused,
		"PruneDeletesOnlyOldVersions": testPruneDeletesOnlyOldVersions,
		"GraceUsesStoreClock":         testGraceUsesStoreClock,
		"LockedBucket":                testLockedBucket,
		"Encryption":                  testEncryption,
		"ProgressCountsUploadsOnly":   testProgressCountsUploadsOnly,
		"UploadsAreRetried":           testUploadsAreRetried,
		"FolderMarkers":               testFolderMarkers,
		"V01Layout":                   testV01Layout,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(newHarness(t, server, name))
		})
	}
}

// With several pools, MinIO lets two racing writes create the same object.
func TestP5_RaceOnTwoPools(t *testing.T) {
	const (
		races      = 30
		publishers = 4
	)
	server := miniotest.StartPools(t, 2)
	for race := range races {
		h := newHarness(t, server, fmt.Sprint(race))
		var wg, arrived sync.WaitGroup
		arrived.Add(publishers)
		for token := fence.Token(1); token <= publishers; token++ {
			src := h.source(map[string]string{"data": fmt.Sprint(token)})
			arrive := sync.OnceFunc(arrived.Done)
			racer := h.beforeCommit(func() {
				arrive()
				arrived.Wait()
			})
			wg.Go(func() {
				defer arrive()
				if _, err := racer.Publish(h.Context(), "s", token, src); err != nil {
					h.want(err, fence.ErrStaleToken)
				}
			})
		}
		wg.Wait()
		h.wantCurrent(fmt.Sprint(publishers))
		h.want(h.Prune(h.Context(), "s", publishers, fence.Retention{}), nil)
		h.wantCurrent(fmt.Sprint(publishers))
	}
}

// A harness is a publisher with test helpers.
type harness struct {
	*testing.T
	*Publisher
	server *miniotest.Server
}

func newHarness(t *testing.T, server *miniotest.Server, prefix string) harness {
	p, err := New(server.Client, "s3://"+miniotest.Bucket+"/"+prefix)
	if err != nil {
		t.Fatal(err)
	}
	return harness{T: t, Publisher: p, server: server}
}

func (h harness) nested(name string) harness { return newHarness(h.T, h.server, h.prefix+name) }

// want checks an error. It may be called from any goroutine.
func (h harness) want(err, want error) {
	h.Helper()
	if !errors.Is(err, want) {
		h.Errorf("%s: got error %v, want %v", h.prefix, err, want)
	}
}

func (h harness) source(files map[string]string) *fence.Source {
	dir := h.TempDir()
	for name, content := range files {
		path := filepath.Join(dir, name)
		parent := filepath.Dir(path)
		h.want(os.MkdirAll(parent, 0o777), nil)
		h.want(os.WriteFile(path, []byte(content), 0o666), nil)
	}
	src, err := fence.NewSource(dir)
	h.want(err, nil)
	return src
}

func (h harness) publish(scope string, token fence.Token, content string, want error) {
	h.Helper()
	_, err := h.Publish(h.Context(), scope, token, h.source(map[string]string{"data": content}))
	h.want(err, want)
}

func (h harness) put(key, content string) {
	_, err := h.client.PutObject(h.Context(), h.bucket, h.prefix+key, strings.NewReader(content),
		int64(len(content)), minio.PutObjectOptions{})
	h.want(err, nil)
}

func (h harness) wantCurrent(content string) {
	h.Helper()
	current, err := h.Resolve(h.Context())
	h.want(err, nil)
	if got := h.server.Objects(h, current.Location)["/data"]; got != content {
		h.Errorf("%s: readers see %q, want %q", h.prefix, got, content)
	}
}

func (h harness) wantObjects(dir string, n int) {
	h.Helper()
	if got := h.server.Objects(h, h.prefix+dir); len(got) != n {
		h.Errorf("%s%s contains %q, want %d objects", h.prefix, dir, got, n)
	}
}

type interceptor = func(w http.ResponseWriter, r *http.Request, store http.Handler)

func (h harness) intercept(handle interceptor) harness {
	return newHarness(h.T, h.server.Proxy(h, handle), h.prefix)
}

// interceptCommit returns a harness whose first n PUTs of the manifest go to handle.
func (h harness) interceptCommit(n int32, handle interceptor) harness {
	var count atomic.Int32
	return h.intercept(func(w http.ResponseWriter, r *http.Request, store http.Handler) {
		isCommit := r.Method == http.MethodPut && strings.HasSuffix(r.URL.Path, manifestKey)
		if isCommit && count.Add(1) <= n {
			handle(w, r, store)
			return
		}
		store.ServeHTTP(w, r)
	})
}

// beforeCommit returns a harness that runs f between its token check and its first PUT.
func (h harness) beforeCommit(f func()) harness {
	return h.interceptCommit(1, func(w http.ResponseWriter, r *http.Request, store http.Handler) {
		f()
		store.ServeHTTP(w, r)
	})
}

func testFilesKeepTheirNames(h harness) {
	files := map[string]string{"empty": ""}
	for _, name := range []string{"a b+c", "50%2F?#&<x>", "é/日本", manifestKey, "day=1/.hidden", `a\b`, "..."} {
		files[name] = name
	}
	for i := range 100 {
		files[fmt.Sprint("parts/", i)] = fmt.Sprint(i)
	}
	p, err := h.Publish(h.Context(), "s", 1, h.source(files))
	h.want(err, nil)
	if got := h.server.Objects(h, p.Location+"/"); !maps.Equal(got, files) {
		h.Errorf("got %q, want %q", got, files)
	}
	h.publish("s", 2, "new", nil)
	h.want(h.Prune(h.Context(), "s", 2, fence.Retention{}), nil)
	h.wantObjects(versionsDir, 1)
}

func testRejectionWritesNothing(h harness) {
	h.publish("s", 2, "new", nil)
	reader := h.intercept(func(w http.ResponseWriter, r *http.Request, store http.Handler) {
		if r.Method != http.MethodGet {
			h.Errorf("unexpected %s %s", r.Method, r.URL)
		}
		store.ServeHTTP(w, r)
	})
	reader.publish("s", 1, "stale", fence.ErrStaleToken)
	reader.publish("other", 3, "foreign", fence.ErrWrongScope)
	h.want(reader.Prune(h.Context(), "other", 3, fence.Retention{}), fence.ErrWrongScope)
	reader.wantCurrent("new")
	h.nested("other").publish("s", 1, "accepted", nil) // each destination has its own token
}

func testOvertakenAtCommit(h harness) {
	slow := h.beforeCommit(func() { h.publish("s", 2, "same", nil) })
	slow.publish("s", 1, "stale", fence.ErrStaleToken)
	// Identical data must not make the old ETag valid again.
	slow = h.beforeCommit(func() { h.publish("s", 3, "same", nil) })
	slow.publish("s", 2, "stale", fence.ErrStaleToken)
	h.wantCurrent("same")
	h.want(h.Prune(h.Context(), "s", 3, fence.Retention{}), nil)
	h.wantObjects(versionsDir, 1)

	// With equal tokens the publisher that began its upload last wins, and both succeed.
	slow = h.beforeCommit(func() {
		h.publish("s", 3, "fast", nil)
		h.want(h.Prune(h.Context(), "s", 3, fence.Retention{}), nil)
	})
	slow.publish("s", 3, "slow", nil)
	h.wantCurrent("fast")
}

// A publisher that loses the race to lower tokens tries again, and their pruning spares its upload.
func testOvertakenByLowerTokens(h harness) {
	slow := h.beforeCommit(func() {
		h.publish("s", 1, "first", nil)
		h.publish("s", 2, "second", nil)
		h.want(h.Prune(h.Context(), "s", 2, fence.Retention{}), nil)
	})
	slow.publish("s", 3, "slow", nil)
	h.wantCurrent("slow")
}

func testScopesRaceForOwnership(h harness) {
	slow := h.beforeCommit(func() { h.publish("a", 1, "a", nil) })
	slow.publish("b", 9, "b", fence.ErrWrongScope)
	h.wantCurrent("a")
}

func testHighestTokenWinsRace(h harness) {
	const publishers = 8
	var wg sync.WaitGroup
	for token := fence.Token(1); token <= publishers; token++ {
		src := h.source(map[string]string{"data": fmt.Sprint(token)})
		wg.Go(func() {
			if _, err := h.Publish(h.Context(), "s", token, src); err != nil {
				h.want(err, fence.ErrStaleToken)
			} else {
				h.want(h.Prune(h.Context(), "s", token, fence.Retention{}), nil)
			}
		})
	}
	wg.Wait()
	h.wantCurrent(fmt.Sprint(publishers))
}

// A commit whose response is lost is reported as a success, is not applied twice, and keeps its
// data. This holds even if another publication with an equal or higher token follows it.
func testLostResponse(h harness) {
	for successor := range fence.Token(3) {
		h := h.nested(fmt.Sprint(successor))
		h.interceptCommit(1, func(_ http.ResponseWriter, r *http.Request, store http.Handler) {
			store.ServeHTTP(httptest.NewRecorder(), r)
			if successor > 0 {
				h.publish("s", successor, "second", nil)
			}
			panic(http.ErrAbortHandler)
		}).publish("s", 1, "first", nil)
		if successor == 0 {
			h.wantCurrent("first")
		} else {
			h.wantCurrent("second")
			h.wantObjects(versionsDir, 2)
		}
	}
}

// If the holder prunes a version before its publisher has learned the outcome, a second switch
// would point readers at deleted data.
func testLostResponseOfPrunedVersion(h harness) {
	for successor, want := range map[fence.Token]error{1: nil, 2: fence.ErrStaleToken} {
		h := h.nested(fmt.Sprint(successor))
		h.interceptCommit(1, func(_ http.ResponseWriter, r *http.Request, store http.Handler) {
			store.ServeHTTP(httptest.NewRecorder(), r)
			h.publish("s", successor, "second", nil)
			h.want(h.Prune(h.Context(), "s", successor, fence.Retention{}), nil)
			panic(http.ErrAbortHandler)
		}).publish("s", 1, "first", want)
		h.wantCurrent("second")
	}
}

func testHolderPrunesOwnVersions(h harness) {
	for i := range 5 {
		h.publish("s", 1, fmt.Sprint(i), nil)
		h.want(h.Prune(h.Context(), "s", 1, fence.Retention{Keep: 2}), nil)
	}
	h.wantObjects(versionsDir, 2)
	h.wantObjects(historyDir, 1)
	h.wantCurrent("4")
}

func testDelayedCommitFindsItsData(h harness) {
	const attempts = 100 // more than the client makes
	h.publish("s", 1, "old", nil)
	delayed := make(chan func(), attempts)
	h.interceptCommit(attempts, func(w http.ResponseWriter, r *http.Request, store http.Handler) {
		r = r.Clone(context.Background())
		delayed <- func() { store.ServeHTTP(httptest.NewRecorder(), r) }
		w.WriteHeader(http.StatusGatewayTimeout)
	}).publish("s", 2, "new", fence.ErrOutcomeUnknown)
	h.wantCurrent("old")
	h.want(h.Prune(h.Context(), "s", 3, fence.Retention{}), nil)
	deliver := <-delayed
	deliver()
	h.wantCurrent("new")
}

func testConflictIsRetried(h harness) {
	h.interceptCommit(3, func(w http.ResponseWriter, _ *http.Request, _ http.Handler) {
		http.Error(w, "<Error><Code>ConditionalRequestConflict</Code></Error>", http.StatusConflict)
	}).publish("s", 1, "new", nil)
	h.wantCurrent("new")
}

func testIgnoredConditionsAreRefused(h harness) {
	for _, header := range []string{"If-Match", "If-None-Match"} {
		for _, status := range []int{http.StatusOK, http.StatusNotImplemented} {
			h.intercept(func(w http.ResponseWriter, r *http.Request, store http.Handler) {
				if r.Header.Get(header) != "" {
					w.WriteHeader(status)
				} else {
					store.ServeHTTP(w, r)
				}
			}).publish("s", 1, "new", fence.ErrUnsafeStore)
		}
	}
	h.wantObjects(versionsDir, 0)
}

func testInvalidManifestIsRefused(h harness) {
	valid := `{"format":1,"scope":"s","token":"1","sequence":1,"path":"versions/` + versions.New(1) + `/file"}`
	edit := func(old, new string) string { return strings.Replace(valid, old, new, 1) }
	for _, text := range []string{
		"", "null", `{"name":"a web app"}`, valid + strings.Repeat(" ", maxManifestBytes),
		edit(`"format":1`, `"format":2`), edit(`"1"`, `"2"`), edit(`"sequence":1`, `"sequence":0`),
		edit("versions/", "/etc/"), edit("file", "../../../secret"), edit("file", `a\nb`),
	} {
		h.put(manifestKey, text)
		_, resolveErr := h.Resolve(h.Context())
		_, publishErr := h.Publish(h.Context(), "s", 9, h.source(map[string]string{"data": ""}))
		pruneErr := h.Prune(h.Context(), "s", 9, fence.Retention{})
		for _, err := range []error{resolveErr, publishErr, pruneErr} {
			if !strings.Contains(fmt.Sprint(err), "corrupt") {
				h.Errorf("manifest %.150q: got error %v", text, err)
			}
		}
	}
	h.put(manifestKey, valid)
	h.publish("s", 9, "new", nil)
}

func testPruneDeletesOnlyOldVersions(h harness) {
	for _, key := range []string{
		"notes", "versions/1-draft/data", versionsDir + versions.New(1), historyDir + "1_1_x",
	} {
		h.put(key, "keep")
	}
	h.nested("versions").publish("other", 1, "keep", nil)
	h.publish("s", 1, "prune", nil)
	h.publish("s", 2, "keep", nil)
	h.publish("s", 4, "keep", nil)
	for dir, content := range map[string]string{
		versionsDir + versions.New(3):             "prune",
		versionsDir + versions.New(4):             "keep",
		versionsDir + versions.New(5):             "keep",
		"nested/" + versionsDir + versions.New(1): "keep",
	} {
		h.put(dir+"/data", content)
		core := minio.Core{Client: h.client}
		_, err := core.NewMultipartUpload(h.Context(), h.bucket, h.prefix+dir+"/big", minio.PutObjectOptions{})
		h.want(err, nil)
	}
	want := h.server.Objects(h, h.prefix)
	maps.DeleteFunc(want, func(key, content string) bool {
		isFirstRecord := content == "" && strings.HasPrefix(key, historyDir+"1_")
		isOldReceipt := strings.HasPrefix(key, receiptsDir) && !strings.Contains(key, "_4-")
		return content == "prune" || isFirstRecord || isOldReceipt
	})
	h.want(h.Prune(h.Context(), "s", 4, fence.Retention{Keep: 2}), nil)
	if got := h.server.Objects(h, h.prefix); !maps.Equal(got, want) {
		h.Errorf("got %q, want %q", got, want)
	}
	all := h.server.Uploads(h, h.prefix)
	old := h.server.Uploads(h, h.prefix+"versions/3-")
	if all != 3 || old != 0 {
		h.Errorf("%d multipart uploads remain, %d of them abandoned; want 3 and 0", all, old)
	}
}

func testGraceUsesStoreClock(h harness) {
	// at simulates a store whose clock shows now, and whose manifest was written at modified.
	at := func(modified, now time.Duration) harness {
		epoch := time.Date(2001, 1, 1, 0, 0, 0, 0, time.UTC)
		return h.intercept(func(w http.ResponseWriter, r *http.Request, store http.Handler) {
			// The client uses the first value of each header.
			w.Header().Set("Last-Modified", epoch.Add(modified).Format(http.TimeFormat))
			w.Header().Set("Date", epoch.Add(now).Format(http.TimeFormat))
			store.ServeHTTP(w, r)
		})
	}
	const day = 24 * time.Hour
	keep := fence.Retention{Keep: 1, Grace: time.Hour}
	h.publish("s", 1, "old", nil)
	at(0, day).publish("s", 2, "new", nil)
	h.want(at(day, day+time.Hour).Prune(h.Context(), "s", 2, keep), nil)
	h.wantObjects(versionsDir, 2)
	h.want(at(day, day+time.Hour+time.Second).Prune(h.Context(), "s", 2, keep), nil)
	h.wantObjects(versionsDir, 1)
	h.wantCurrent("new")
}

func testV01Layout(h harness) {
	const scope = "exports/daily"
	archive, err := txtar.ParseFile("testdata/v0.1.txtar")
	if err != nil {
		h.Fatal(err)
	}
	for _, f := range archive.Files {
		h.put(f.Name, string(f.Data))
	}
	h.publish(scope, 101, "stale", fence.ErrStaleToken)
	h.publish("other", 103, "foreign", fence.ErrWrongScope)
	h.wantCurrent("written with token 102\n")
	h.publish(scope, 103, "new", nil)
	h.wantCurrent("new")

	// Prune keeps the old versions only if it can read their history.
	for _, keep := range []int{3, 2} {
		h.want(h.Prune(h.Context(), scope, 103, fence.Retention{Keep: keep}), nil)
		h.wantObjects("versions/", keep)
	}
}

// everySize returns files that need an empty PUT, an ordinary PUT and a multipart upload. The parts
// differ from each other.
func everySize() map[string]string {
	return map[string]string{"empty": "", "small": "rows", "big": strings.Repeat("1234567", maxSinglePutBytes/7+9)}
}

// publishEverySize makes every kind of request that writes or deletes. It returns the location of
// the current version.
func (h harness) publishEverySize() string {
	h.publish("s", 1, "old", nil)
	p, err := h.Publish(h.Context(), "s", 2, h.source(everySize()))
	h.want(err, nil)
	h.publish("s", 1, "stale", fence.ErrStaleToken)
	h.want(h.Prune(h.Context(), "s", 2, fence.Retention{}), nil)
	return p.Location
}

// MinIO verifies checksums. The proxy also requires them, as Amazon S3 does under Object Lock.
func testLockedBucket(h harness) {
	const bucket = "locked"
	h.want(h.client.MakeBucket(h.Context(), bucket, minio.MakeBucketOptions{ObjectLocking: true}), nil)
	h.want(h.client.SetBucketObjectLockConfig(h.Context(), bucket,
		new(minio.Governance), new(uint(1)), new(minio.Days)), nil)
	h = h.intercept(func(w http.ResponseWriter, r *http.Request, store http.Handler) {
		if r.Method == http.MethodPut && r.Header.Get("Content-MD5") == "" {
			http.Error(w, "<Error><Code>InvalidRequest</Code></Error>", http.StatusBadRequest)
			return
		}
		store.ServeHTTP(w, r)
	})
	h.bucket = bucket
	current := h.publishEverySize()
	opts := minio.ListObjectsOptions{Prefix: h.prefix + versionsDir, Recursive: true}
	for object := range h.client.ListObjectsIter(h.Context(), bucket, opts) {
		if !strings.HasPrefix("s3://"+bucket+"/"+object.Key, current) {
			h.Errorf("%q remains after pruning (error %v)", object.Key, object.Err)
		}
	}
}

func testEncryption(h harness) {
	kms, err := encrypt.NewSSEKMS(miniotest.KMSKey, nil)
	h.want(err, nil)
	for want, sse := range map[string]encrypt.ServerSide{"AES256": encrypt.NewSSE(), "aws:kms": kms} {
		h := h.nested(string(sse.Type())).intercept(func(w http.ResponseWriter, r *http.Request, store http.Handler) {
			query := r.URL.Query()
			isSinglePut := r.Method == http.MethodPut && !query.Has("uploadId")
			createsObject := isSinglePut || (r.Method == http.MethodPost && query.Has("uploads"))
			if got := r.Header.Get(encrypt.SseGenericHeader); (got == want) != createsObject {
				h.Errorf("%s %s has the encryption header %q", r.Method, r.URL, got)
			}
			store.ServeHTTP(w, r)
		})
		Encryption(sse)(&h.options)
		location := h.publishEverySize()
		if !maps.Equal(h.server.Objects(h, location+"/"), everySize()) {
			h.Errorf("%s: the published files differ from the source", want)
		}

		// The ETag of an encrypted manifest must still fence out a slow publisher.
		slow := h.beforeCommit(func() { h.publish("s", 4, "new", nil) })
		slow.encryption = sse
		slow.publish("s", 3, "stale", fence.ErrStaleToken)
		h.wantCurrent("new")
	}

	_, err = New(h.client, "s3://exports/a", Encryption(encrypt.DefaultPBKDF([]byte("password"), nil)))
	h.want(err, fence.ErrInvalid)
}

func testProgressCountsUploadsOnly(h harness) {
	src := h.source(everySize())
	hash := func(_ context.Context, _ string, _ fs.FileMode, data *io.SectionReader) error {
		_, err := contentMD5(data, 0, data.Size())
		return err
	}
	h.want(src.Files().Copy(h.Context(), hash), nil)
	if read, _ := src.Files().Progress(); read != 0 {
		h.Errorf("the checksums advanced the progress to %d bytes", read)
	}
	_, err := h.Publish(h.Context(), "s", 1, src)
	h.want(err, nil)
	if read, total := src.Files().Progress(); read != total {
		h.Errorf("the upload advanced the progress to %d of %d bytes", read, total)
	}
}

func testUploadsAreRetried(h harness) {
	var failed sync.Map
	h = h.intercept(func(w http.ResponseWriter, r *http.Request, store http.Handler) {
		if r.Method == http.MethodPut && strings.Contains(r.URL.Path, versionsDir) {
			if _, isRetry := failed.LoadOrStore(r.URL.String(), true); !isRetry {
				w.WriteHeader(http.StatusServiceUnavailable)
				return
			}
		}
		store.ServeHTTP(w, r)
	})
	if !maps.Equal(h.server.Objects(h, h.publishEverySize()+"/"), everySize()) {
		h.Error("the published files differ from the source")
	}
}

// Tools such as rclone write an empty object for each folder.
func testFolderMarkers(h harness) {
	publish := func(token fence.Token) error {
		_, err := h.Publish(h.Context(), "s", token, h.source(map[string]string{"data": fmt.Sprint(token)}))
		return err
	}
	h.want(publish(1), nil)
	stale, err := h.readManifest(h.Context(), manifestKey)
	h.want(err, nil)
	h.want(publish(3), nil)

	folders := make(map[string]bool)
	all := minio.ListObjectsOptions{Prefix: h.prefix, Recursive: true}
	for object := range h.client.ListObjectsIter(h.Context(), h.bucket, all) {
		h.want(object.Err, nil)
		for dir := path.Dir(object.Key); dir != "."; dir = path.Dir(dir) {
			folders[dir+"/"] = true
		}
	}
	for key := range folders {
		_, err := h.client.PutObject(h.Context(), h.bucket, key, strings.NewReader(""), 0, minio.PutObjectOptions{})
		h.want(err, nil)
	}

	h.want(h.putObject(h.Context(), manifestKey, sectionOf(stale.encode()), minio.PutObjectOptions{}), nil)
	h.wantCurrent("3")
	h.want(publish(2), fence.ErrStaleToken)
	h.want(publish(4), nil)
	h.want(h.Prune(h.Context(), "s", 4, fence.Retention{Keep: 1}), nil)
	h.wantCurrent("4")
}
