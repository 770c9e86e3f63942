package s3fence

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/leasekeeper/lkactor/actors/plumbing/usertext"
)

// roleTimeout limits each request for role credentials. Outside EC2, packets to the instance
// metadata service are often dropped silently.
const roleTimeout = 5 * time.Second

// stallTimeout limits how long a connection may transfer nothing. Tests shorten it.
var stallTimeout = time.Minute

// NewClient returns a client configured by the standard AWS environment variables:
// AWS_ENDPOINT_URL_S3 or AWS_ENDPOINT_URL, AWS_REGION or AWS_DEFAULT_REGION,
// AWS_USE_DUALSTACK_ENDPOINT, and AWS_CA_BUNDLE.
//
// Credentials come from the first of: AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY (with
// AWS_SESSION_TOKEN), the shared files (with AWS_PROFILE), and the role of the pod, container or
// instance. NewClient returns an error if there are none. It does not contact the store.
//
// The client abandons a connection that makes no progress for a minute.
//
// An upload is tried up to ten times. A profile supplies only credentials, and not the endpoint,
// the region or a role to assume.
func NewClient(ctx context.Context) (*minio.Client, error) {
	if err := usertext.CheckEnvironment("AWS_"); err != nil {
		return nil, err
	}
	endpoint := cmp.Or(os.Getenv("AWS_ENDPOINT_URL_S3"), os.Getenv("AWS_ENDPOINT_URL"), "https://s3.amazonaws.com")
	u, err := url.Parse(endpoint)
	if err != nil || !validEndpoint(u) {
		return nil, fmt.Errorf("invalid S3 endpoint %q: set AWS_ENDPOINT_URL to http[s]://HOST[:PORT]", endpoint)
	}

	secure := u.Scheme == "https"
	transport, err := minio.DefaultTransport(secure)
	if err != nil {
		return nil, err
	}
	dial := transport.DialContext
	timeout := stallTimeout
	transport.DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := dial(ctx, network, address)
		if err != nil {
			return nil, err
		}
		return progressConn{conn, timeout}, nil
	}
	if file := os.Getenv("AWS_CA_BUNDLE"); file != "" && secure {
		pem, err := usertext.ReadFile(file)
		if err != nil {
			return nil, fmt.Errorf("AWS_CA_BUNDLE: %w", err)
		}
		transport.TLSClientConfig.RootCAs = x509.NewCertPool()
		if !transport.TLSClientConfig.RootCAs.AppendCertsFromPEM(pem) {
			return nil, fmt.Errorf("AWS_CA_BUNDLE: %s contains no PEM certificate", file)
		}
	}

	creds, err := findCredentials(ctx)
	if err != nil {
		return nil, fmt.Errorf("no S3 credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY (%w)", err)
	}
	region := cmp.Or(os.Getenv("AWS_REGION"), os.Getenv("AWS_DEFAULT_REGION"))
	client, err := minio.New(u.Host, &minio.Options{Creds: creds, Secure: secure, Transport: transport, Region: region})
	if err != nil {
		return nil, err
	}
	// By default the client uses Amazon's dual-stack names, which private networks often cannot reach.
	dualStack := strings.EqualFold(os.Getenv("AWS_USE_DUALSTACK_ENDPOINT"), "true")
	client.SetS3EnableDualstack(dualStack || strings.Contains(u.Host, ".dualstack."))
	return client, nil
}

// validEndpoint reports whether u is an HTTP or HTTPS URL without a path.
func validEndpoint(u *url.URL) bool {
	isHTTP := u.Scheme == "http" || u.Scheme == "https"
	hasPath := strings.Trim(u.Path, "/") != ""
	return isHTTP && !hasPath
}

// A progressConn fails once no read or write has started for timeout. The transport itself limits
// only the wait for response headers, not the transfer of bodies.
//
// Each call extends both deadlines, because the transport has a read pending throughout an upload.
type progressConn struct {
	net.Conn
	timeout time.Duration
}

func (c progressConn) Read(p []byte) (int, error) {
	_ = c.SetDeadline(time.Now().Add(c.timeout)) // fails only on a closed connection
	return c.Conn.Read(p)
}

func (c progressConn) Write(p []byte) (int, error) {
	_ = c.SetDeadline(time.Now().Add(c.timeout))
	return c.Conn.Write(p)
}

// findCredentials returns the first available credentials, in the order that NewClient documents.
// It avoids credentials.Chain, which hides errors, falls back to anonymous access, and then repeats
// the slow role lookup for every request.
func findCredentials(ctx context.Context) (*credentials.Credentials, error) {
	client := &http.Client{Timeout: roleTimeout}
	load := func(origin string, provider credentials.Provider) (*credentials.Credentials, error) {
		creds := credentials.New(provider)
		value, err := creds.GetWithContext(&credentials.CredContext{Client: client, Context: ctx})
		if err != nil {
			return nil, fmt.Errorf("%s: %w", origin, err)
		}
		if value.AccessKeyID == "" || value.SecretAccessKey == "" {
			return nil, fmt.Errorf("%s: the key ID or the secret key is missing", origin)
		}
		return creds, nil
	}

	// If explicitly configured credentials fail to load, do not fall back to other credentials.
	if os.Getenv("AWS_ACCESS_KEY_ID") != "" {
		return load("environment", &credentials.EnvAWS{})
	}
	creds, err := load("AWS_PROFILE", &credentials.FileAWSCredentials{})
	if err == nil || os.Getenv("AWS_PROFILE") != "" {
		return creds, err
	}

	role := &credentials.IAM{Client: client}
	hasContainerRole := os.Getenv("AWS_WEB_IDENTITY_TOKEN_FILE") != "" ||
		os.Getenv("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI") != "" ||
		os.Getenv("AWS_CONTAINER_CREDENTIALS_FULL_URI") != ""
	if !hasContainerRole {
		if strings.EqualFold(os.Getenv("AWS_EC2_METADATA_DISABLED"), "true") {
			return nil, errors.New("AWS_EC2_METADATA_DISABLED is set")
		}
		role.Endpoint = strings.TrimSuffix(os.Getenv("AWS_EC2_METADATA_SERVICE_ENDPOINT"), "/")
	}
	return load("role lookup", role)
}
