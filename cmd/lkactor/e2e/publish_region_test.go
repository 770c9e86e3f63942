//go:build linux

package e2e

import (
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestPublishNamesTheBucketsRegion(t *testing.T) {
	for code, status := range map[string]int{
		"PermanentRedirect":                  http.StatusMovedPermanently,
		"TemporaryRedirect":                  http.StatusTemporaryRedirect,
		"AuthorizationHeaderMalformed":       http.StatusBadRequest,
		"IllegalLocationConstraintException": http.StatusBadRequest,
	} {
		store := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("X-Amz-Bucket-Region", "eu-north-1")
			http.Error(w, "<Error><Code>"+code+"</Code></Error>", status)
		}))
		defer store.Close()
		sh := newShell(t)
		sh.env = append(sh.env, "AWS_ENDPOINT_URL_S3="+store.URL, "AWS_REGION=us-east-1",
			"AWS_ACCESS_KEY_ID=a", "AWS_SECRET_ACCESS_KEY=x", "LKACTOR_SCOPE=a", "LKACTOR_TOKEN=1")
		sh.run("touch data; lkactor publish data s3://exports/daily", 78, "Set AWS_REGION=eu-north-1")
		sh.run("lkactor resolve s3://exports/daily", 78, "Set AWS_REGION=eu-north-1")
	}
}
