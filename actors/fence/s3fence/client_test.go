package s3fence

import (
	"context"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/leasekeeper/lkactor/actors/fence"
	"github.com/leasekeeper/lkactor/actors/fence/internal/versions"
)

// setAWSEnv replaces the AWS configuration with space-separated assignments, given without AWS_.
func setAWSEnv(t *testing.T, assignments string) {
	for _, variable := range os.Environ() {
		name, _, _ := strings.Cut(variable, "=")
		if strings.HasPrefix(name, "AWS_") {
			t.Setenv(name, "")
		}
	}
	for assignment := range strings.FieldsSeq("CONFIG_FILE=none SHARED_CREDENTIALS_FILE=none " + assignments) {
		name, value, _ := strings.Cut(assignment, "=")
		t.Setenv("AWS_"+name, value)
	}
}

func TestNewClientReadsEnvironment(t *testing.T) {
	store := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		http.Error(w, "<Error><Message>"+r.Header.Get("Authorization")+"</Message></Error>", http.StatusForbidden)
	}))
	defer store.Close()
	role := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, `{"AccessKeyId": "role", "SecretAccessKey": "x", "Expiration": "2200-01-01T00:00:00Z"}`)
	}))
	defer role.Close()
	t.Chdir(t.TempDir())
	ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: store.Certificate().Raw})
	caErr := os.WriteFile("ca", ca, 0o600)
	keysErr := os.WriteFile("keys", []byte("[etl]\naws_access_key_id=file\naws_secret_access_key=x\n"), 0o600)
	if err := errors.Join(caErr, keysErr); err != nil {
		t.Fatal(err)
	}

	const keys = "ACCESS_KEY_ID=env SECRET_ACCESS_KEY=x "
	container := "CONTAINER_CREDENTIALS_FULL_URI=" + role.URL
	for _, c := range []struct{ env, want string }{
		{keys + container, "Credential=env/"},
		{keys, "/default/s3/"},
		{keys + "REGION=north", "/north/s3/"},
		{"SHARED_CREDENTIALS_FILE=keys PROFILE=etl", "Credential=file/"},
		{container, "Credential=role/"},
		{container + " PROFILE=typo", "AWS_PROFILE"},
		{container + " ACCESS_KEY_ID=env", "secret key is missing"},
		{"EC2_METADATA_DISABLED=true", "no S3 credentials"},
		{keys + "ENDPOINT_URL_S3=localhost:9000", "invalid S3 endpoint"},
		{keys + "CA_BUNDLE=keys", "no PEM certificate"},
	} {
		setAWSEnv(t, "CA_BUNDLE=ca DEFAULT_REGION=default ENDPOINT_URL="+store.URL+" "+c.env)
		client, err := NewClient(t.Context())
		if err == nil {
			p := &Publisher{client: client, bucket: "bucket"}
			_, err = p.Resolve(t.Context())
		}
		if !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%s: got %v, want %q", c.env, err, c.want)
		}
	}
}

func TestDualStackOnlyOnRequest(t *testing.T) {
	store := httptest.NewTestServer(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Query().Has("location") && !strings.Contains(r.Host, "dualstack") {
			fmt.Fprint(w, "<LocationConstraint>eu-north-1</LocationConstraint>")
			return
		}
		http.Error(w, "<Error><Message>reached "+r.Host+"</Message></Error>", http.StatusBadRequest)
	}))
	saved := minio.DefaultTransport
	defer func() { minio.DefaultTransport = saved }()
	// Every host name leads to the mock.
	minio.DefaultTransport = func(bool) (*http.Transport, error) {
		return store.Client().Transport.(*http.Transport).Clone(), nil
	}

	const (
		regional  = "s3.eu-west-1.amazonaws.com"
		dualStack = "s3.dualstack.eu-west-1.amazonaws.com"
	)
	for env, want := range map[string]string{
		"":                                  "s3.eu-north-1.amazonaws.com",
		"REGION=eu-west-1":                  regional,
		"ENDPOINT_URL=https://" + regional:  regional,
		"ENDPOINT_URL=https://" + dualStack: dualStack,
		"REGION=eu-west-1 USE_DUALSTACK_ENDPOINT=false": regional,
		"REGION=eu-west-1 USE_DUALSTACK_ENDPOINT=true":  dualStack,
	} {
		setAWSEnv(t, "ACCESS_KEY_ID=a SECRET_ACCESS_KEY=x "+env)
		client, err := NewClient(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		p := &Publisher{client: client, bucket: "bucket"}
		if _, err := p.Resolve(t.Context()); !strings.HasSuffix(fmt.Sprint(err), "reached bucket."+want) {
			t.Errorf("%s: got %v, want a request to %s", env, err, want)
		}
	}
}

func TestSilentMetadataServiceTimesOut(t *testing.T) {
	setAWSEnv(t, "")
	saved := http.DefaultTransport
	defer func() { http.DefaultTransport = saved }()
	synctest.Test(t, func(t *testing.T) {
		http.DefaultTransport = &http.Transport{DialContext: func(context.Context, string, string) (net.Conn, error) {
			conn, _ := net.Pipe()
			return conn, nil
		}}
		start := time.Now()
		_, err := NewClient(t.Context())
		elapsed := time.Since(start)
		if !errors.Is(err, context.DeadlineExceeded) || elapsed > 2*roleTimeout {
			t.Errorf("got %v after %v, want a timeout within %v", err, elapsed, 2*roleTimeout)
		}
	})
}

func TestStalledTransferFails(t *testing.T) {
	savedTimeout := stallTimeout
	savedRetries := minio.MaxRetry
	defer func() {
		stallTimeout = savedTimeout
		minio.MaxRetry = savedRetries
	}()
	stallTimeout = 50 * time.Millisecond
	minio.MaxRetry = 1
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	store := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet {
			w.Header().Set("Last-Modified", time.Now().UTC().Format(http.TimeFormat))
			w.Header().Set("Content-Length", "100")
			w.(http.Flusher).Flush()
		}
		<-ctx.Done()
	}))
	defer store.Close()
	defer cancel()

	setAWSEnv(t, "ACCESS_KEY_ID=a SECRET_ACCESS_KEY=x REGION=north ENDPOINT_URL="+store.URL)
	client, err := NewClient(ctx)
	if err != nil {
		t.Fatal(err)
	}
	p := &Publisher{client: client, bucket: "bucket"}
	_, readErr := p.readManifest(ctx, manifestKey)
	writeErr := p.putIf(ctx, "key", "", make([]byte, 15<<20)) // more than the socket buffers
	if !errors.As(readErr, new(*net.OpError)) || writeErr == nil || ctx.Err() != nil {
		t.Errorf("got %v and %v, want both transfers to time out before the context", readErr, writeErr)
	}
}

func TestSlowUploadKeepsConnectionAlive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		local, store := net.Pipe()
		conn := progressConn{local, stallTimeout}
		defer conn.Close()
		const size = 10
		go func() {
			for range size {
				time.Sleep(stallTimeout / 2)
				_, _ = conn.Write([]byte{0})
			}
		}()
		go func() {
			_, _ = io.CopyN(io.Discard, store, size)
			_, _ = store.Write([]byte{0})
		}()
		if _, err := conn.Read(make([]byte, 1)); err != nil {
			t.Error(err)
		}
	})
}

func TestNewValidatesDestination(t *testing.T) {
	for dest, prefix := range map[string]string{"s3://bkt": "", "s3://bkt/": "", "s3://bkt/a/gpu#0/": "a/gpu#0/"} {
		p, err := New(nil, dest)
		if err != nil || p.bucket != "bkt" || p.prefix != prefix {
			t.Errorf("New(%q) = %+v, %v; want prefix %q", dest, p, err, prefix)
		}
	}
	for _, dest := range []string{
		"bkt/a", "s3://", "s3:///a", "s3://bkt//a", "s3://bkt/a/../b", "s3://bkt/a\n", "s3://bkt/a/manifest.json",
		"s3://bkt/.fence/a", "s3://bkt/a/versions/" + versions.New(1) + "/b",
	} {
		if _, err := New(nil, dest); !errors.Is(err, fence.ErrInvalid) {
			t.Errorf("New(%q): got %v, want ErrInvalid", dest, err)
		}
	}
}
