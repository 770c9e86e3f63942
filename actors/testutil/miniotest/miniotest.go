//go:build integration && linux

// Package miniotest supports lkactor's own tests by running a MinIO server. The minio program must
// be on PATH. The package is plumbing, with no compatibility promise.
package miniotest

import (
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"io"
	"log"
	mathrand "math/rand/v2"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
)

const (
	// Bucket is the bucket that Start creates.
	Bucket = "exports"
	// KMSKey is the name of the server's only key for server-side encryption.
	KMSKey = "export-key"
)

const (
	user         = "tester"
	region       = "us-east-1"
	startTimeout = 2 * time.Minute
	maxStarts    = 5
	maxAttempts  = 4 // of a request that keeps failing
)

// A Server is an S3 endpoint on the loopback interface.
type Server struct {
	Client *minio.Client
	Env    []string // the AWS variables that select this endpoint
	secret string
}

func connect(t testing.TB, address, secret string) *Server {
	client, err := minio.New(address, &minio.Options{
		Creds:      credentials.NewStaticV4(user, secret, ""),
		Region:     region,
		MaxRetries: maxAttempts,
	})
	if err != nil {
		t.Fatal(err)
	}
	env := []string{
		"AWS_ENDPOINT_URL=http://" + address,
		"AWS_ENDPOINT_URL_S3=",
		"AWS_REGION=" + region,
		"AWS_ACCESS_KEY_ID=" + user,
		"AWS_SECRET_ACCESS_KEY=" + secret,
		"AWS_SESSION_TOKEN=",
	}
	return &Server{Client: client, Env: env, secret: secret}
}

// Start starts a server that runs until the end of the test.
func Start(t testing.TB) *Server { return start(t, t.TempDir()) }

// StartPools is like [Start], but the server spreads objects over n pools.
func StartPools(t testing.TB, n int) *Server {
	var pools []string
	for range n {
		pools = append(pools, t.TempDir()+"/{1...2}")
	}
	return start(t, pools...)
}

func start(t testing.TB, drives ...string) *Server {
	var output strings.Builder
	// If the port is in use, MinIO exits and the loop tries another. The random secret ensures that
	// the client cannot use the server that already has the port.
	for range maxStarts {
		address := fmt.Sprint("127.0.0.1:", 25000+mathrand.IntN(1000))
		s := connect(t, address, rand.Text())
		args := []string{"server", "--quiet", "--address", address, "--certs-dir", t.TempDir()}
		cmd := exec.CommandContext(t.Context(), "minio", append(args, drives...)...)
		cmd.Env = append(os.Environ(), "MINIO_ROOT_USER="+user, "MINIO_ROOT_PASSWORD="+s.secret,
			"MINIO_BROWSER=off", "MINIO_UPDATE=off",
			"MINIO_CI_CD=on", // lets pools use the root file system
			"MINIO_KMS_SECRET_KEY="+KMSKey+":"+base64.StdEncoding.EncodeToString(make([]byte, 32)))
		cmd.Stdout = &output
		cmd.Stderr = &output
		cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
		if err := cmd.Start(); err != nil {
			t.Fatalf("%v; install minio-server from conda-forge", err)
		}

		exited := make(chan struct{})
		go func() {
			_ = cmd.Wait()
			close(exited)
		}()
		t.Cleanup(func() { <-exited })
		if s.createBucket(t, exited) {
			return s
		}
	}
	t.Fatalf("MinIO did not start:\n%s", &output)
	return nil
}

// createBucket retries until the server is ready. It reports false if the server exits first.
func (s *Server) createBucket(t testing.TB, exited <-chan struct{}) bool {
	timeout := time.After(startTimeout)
	for {
		err := s.Client.MakeBucket(t.Context(), Bucket, minio.MakeBucketOptions{})
		if err == nil || minio.ToErrorResponse(err).Code == minio.BucketAlreadyOwnedByYou {
			return true
		}
		select {
		case <-exited:
			return false
		case <-timeout:
			t.Fatalf("MinIO is not ready: %v", err)
		case <-time.After(50 * time.Millisecond):
		}
	}
}

// Proxy returns an endpoint that passes each request to handle, which can forward it to store.
func (s *Server) Proxy(t testing.TB, handle func(w http.ResponseWriter, r *http.Request, store http.Handler)) *Server {
	store := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: s.Client.EndpointURL().Host})
	store.ErrorLog = log.New(io.Discard, "", 0)
	// The proxy cannot retry a PUT on an idle connection that the server has closed.
	store.Transport = &http.Transport{DisableKeepAlives: true}
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		// Buffer the body, so that a response never overtakes its request.
		body, err := io.ReadAll(r.Body)
		if err != nil {
			return
		}
		r.Body = io.NopCloser(strings.NewReader(string(body)))
		handle(w, r, store)
	}))
	t.Cleanup(proxy.Close)
	return connect(t, proxy.Listener.Addr().String(), s.secret)
}

// Objects returns the contents of the objects whose keys start with prefix, indexed by the rest of
// the key. The prefix may be an s3:// URL.
func (s *Server) Objects(t testing.TB, prefix string) map[string]string {
	t.Helper()
	prefix = strings.TrimPrefix(prefix, "s3://"+Bucket+"/")
	objects := map[string]string{}
	opts := minio.ListObjectsOptions{Prefix: prefix, Recursive: true}
	for info := range s.Client.ListObjectsIter(t.Context(), Bucket, opts) {
		object, err := s.Client.GetObject(t.Context(), Bucket, info.Key, minio.GetObjectOptions{})
		if err != nil {
			t.Fatal(info.Err, err)
		}
		data, err := io.ReadAll(object)
		object.Close()
		if err != nil {
			t.Fatal(err)
		}
		objects[strings.TrimPrefix(info.Key, prefix)] = string(data)
	}
	return objects
}

// Uploads returns the number of incomplete multipart uploads whose keys start with prefix.
func (s *Server) Uploads(t testing.TB, prefix string) (n int) {
	t.Helper()
	for upload := range s.Client.ListIncompleteUploads(t.Context(), Bucket, "", true) {
		if upload.Err != nil {
			t.Error(upload.Err)
		} else if strings.HasPrefix(upload.Key, prefix) {
			n++
		}
	}
	return n
}
