package s3fence

import (
	"crypto/md5"
	"encoding/xml"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/minio/minio-go/v7"

	"github.com/leasekeeper/lkactor/actors/fence"
)

const (
	fakeDest = "s3://bucket"
	fakeTime = "Mon, 01 Jan 2001 00:00:00 GMT"
)

// A fakeStore is a bucket in memory, indexed by key. It reads and lists consistently, but checks a
// write's condition and applies the write in separate steps. It is not safe for concurrent use.
type fakeStore map[string]string

// A request is an S3 request that can outlive its connection.
type request struct {
	method, key, body string
	query             url.Values
	header            http.Header
}

func (r request) isSwitch() bool { return r.method == http.MethodPut && r.key == manifestKey }

// A transport responds to a publisher's requests without a network. A nil response is lost.
type transport func(request) *http.Response

func (f transport) RoundTrip(r *http.Request) (*http.Response, error) {
	var body []byte
	if r.Body != nil {
		defer r.Body.Close()
		body, _ = io.ReadAll(r.Body)
	}
	key := strings.TrimPrefix(r.URL.Path, "/bucket/")
	if response := f(request{r.Method, key, string(body), r.URL.Query(), r.Header}); response != nil {
		return response, nil
	}
	return nil, io.ErrUnexpectedEOF
}

// publisher returns a Publisher for fakeDest whose client sends each request up to twice.
func (f transport) publisher(t *testing.T) *Publisher {
	// Without Secure, the client would put signatures into the bodies.
	client, err := minio.New("store.invalid", &minio.Options{Transport: f, Secure: true, Region: "north", MaxRetries: 2})
	if err != nil {
		t.Fatal(err)
	}
	p, err := New(client, fakeDest)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// namedSource returns a source that is a single file, so that its locations end in name.
func namedSource(t *testing.T, name string) *fence.Source {
	file := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(file, []byte(name), 0o666); err != nil {
		t.Fatal(err)
	}
	src, err := fence.NewSource(file)
	if err != nil {
		t.Fatal(err)
	}
	return src
}

func respond(status int, body string) *http.Response {
	header := http.Header{
		"Etag": {etagOf(body)}, "Last-Modified": {fakeTime}, "Date": {fakeTime},
		"Content-Length": {strconv.Itoa(len(body))},
	}
	return &http.Response{StatusCode: status, Header: header, Body: io.NopCloser(strings.NewReader(body))}
}

func respondError(status int, code string) *http.Response {
	return respond(status, "<Error><Code>"+code+"</Code></Error>")
}

func etagOf(content string) string { return fmt.Sprintf(`"%x"`, md5.Sum([]byte(content))) }

// serve handles r atomically.
func (s fakeStore) serve(r request) *http.Response {
	if rejection := s.check(r); rejection != nil {
		return rejection
	}
	return s.apply(r)
}

// check returns a response if the condition of r does not hold.
func (s fakeStore) check(r request) *http.Response {
	content, exists := s[r.key]
	etag := r.header.Get("If-Match")
	changed := etag != "" && etag != etagOf(content)
	if changed || exists && r.header.Get("If-None-Match") != "" {
		return respondError(http.StatusPreconditionFailed, minio.PreconditionFailed)
	}
	return nil
}

// apply handles r regardless of its condition.
func (s fakeStore) apply(r request) *http.Response {
	switch {
	case r.method == http.MethodPut:
		s[r.key] = r.body
		return respond(http.StatusOK, "")
	case r.method == http.MethodDelete:
		delete(s, r.key)
		return respond(http.StatusNoContent, "")
	case r.query.Has("delete"):
		var batch struct {
			Keys []string `xml:"Object>Key"`
		}
		if err := xml.Unmarshal([]byte(r.body), &batch); err != nil {
			return respondError(http.StatusBadRequest, "MalformedXML")
		}
		for _, key := range batch.Keys {
			delete(s, key)
		}
		return respond(http.StatusOK, "<DeleteResult/>")
	case r.query.Has("uploads"):
		return respond(http.StatusOK, "<ListMultipartUploadsResult/>")
	case r.query.Has("list-type"):
		return s.list(r.query)
	}
	if content, ok := s[r.key]; ok {
		return respond(http.StatusOK, content)
	}
	return respondError(http.StatusNotFound, minio.NoSuchKey)
}

func (s fakeStore) list(query url.Values) *http.Response {
	prefix := query.Get("prefix")
	after := max(query.Get("start-after"), query.Get("continuation-token"))
	limit, _ := strconv.Atoi(query.Get("max-keys"))
	if _, exists := s[prefix]; exists && limit == 1 && after == "" { // as MinIO does
		return respond(http.StatusOK, "<ListBucketResult><Contents><Key>"+prefix+"</Key></Contents></ListBucketResult>")
	}
	var entries []string
	for _, key := range slices.Sorted(maps.Keys(s)) {
		name, ok := strings.CutPrefix(key, prefix)
		if !ok || key <= after {
			continue
		}
		if limit > 0 && len(entries) == limit {
			entries = append(entries,
				"<IsTruncated>true</IsTruncated><NextContinuationToken>"+after+"</NextContinuationToken>")
			break
		}
		entry := "<Contents><Key>" + key + "</Key></Contents>"
		if dir, _, nested := strings.Cut(name, "/"); nested && query.Get("delimiter") != "" {
			entry = "<CommonPrefixes><Prefix>" + prefix + dir + "/</Prefix></CommonPrefixes>"
		}
		entries = slices.Compact(append(entries, entry))
		after = key
	}
	return respond(http.StatusOK, "<ListBucketResult>"+strings.Join(entries, "")+"</ListBucketResult>")
}
