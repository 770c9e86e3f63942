package command

import (
	"cmp"
	"crypto/tls"
	"errors"
	"strings"

	"github.com/spf13/pflag"

	"github.com/leasekeeper/lkactor/actors/durable"
)

// maxTokenFloor leaves room for tokens below the limit of O9.
const maxTokenFloor = 1 << 61

// journalFlags holds the flags that serve and restore share.
type journalFlags struct {
	dir           string
	tokenFloor    int64
	id            string
	members       map[string]string // addresses by name
	join          string
	ca, cert, key string
}

func (j *journalFlags) addFlags(f *pflag.FlagSet) {
	f.StringVar(&j.dir, "data", "lkactor.data", "data `DIR`")
	f.Int64Var(&j.tokenFloor, "token-floor", 0, "issue only tokens above `N`")
	f.StringVar(&j.id, "id", durable.DefaultMember, "`NAME` of this member")
	f.StringToStringVar(&j.members, "cluster", nil, "`LIST` of initial members, including this one:\na=HOST:PORT,b=...")
	f.StringVar(&j.join, "join", "", "listen for members on `HOST:PORT` and wait for\n'lkactor cluster add'")
	f.StringVar(&j.ca, "cluster-ca", "", "CA `FILE` that signs only member certificates")
	f.StringVar(&j.cert, "cluster-cert", "", "certificate `FILE` of this member")
	f.StringVar(&j.key, "cluster-key", "", "private key `FILE` for --cluster-cert")
}

func (j *journalFlags) clustered() bool { return j.members != nil || j.join != "" }

// options validates the flags and reads the files that they name.
func (j *journalFlags) options() (o durable.Options, err error) {
	o.Member = j.id
	useTLS := cmp.Or(j.ca, j.cert, j.key) != ""
	switch {
	case j.tokenFloor < 0 || j.tokenFloor > maxTokenFloor:
		return o, exitf(ExitUsage, "--token-floor must be between 0 and %d", int64(maxTokenFloor))
	case j.join != "" && j.members != nil:
		return o, exitf(ExitUsage, "use --cluster for an initial member or --join for a later one, not both")
	case j.join != "":
		o.Cluster = &durable.Cluster{Members: map[string]string{j.id: j.join}, Join: true}
	case j.members != nil:
		o.Cluster = &durable.Cluster{Members: j.members}
	case useTLS:
		return o, exitf(ExitUsage, "--cluster-ca, --cluster-cert and --cluster-key require --cluster or --join")
	}
	if !useTLS {
		return o, nil
	}
	o.Cluster.TLS = &tls.Config{MinVersion: tls.VersionTLS13}
	if o.Cluster.TLS.Certificates, err = loadKeyPair("--cluster-cert and --cluster-key", j.cert, j.key); err != nil {
		return o, err
	}
	o.Cluster.TLS.RootCAs, err = loadCA("--cluster-ca", j.ca)
	return o, err
}

// withFlagNames rewrites an error from package durable to name flags instead of Go identifiers.
func withFlagNames(err error) error {
	return errors.New(strings.NewReplacer(
		"durable: ", "",
		"Options.Member", "--id",
		"Options.Cluster", "--cluster",
		"Cluster.Members", "--cluster",
		"Cluster.TLS", "--cluster-ca, --cluster-cert and --cluster-key",
		" (AddMember)", "",
		" (ReplaceMember)", "",
		"ReplaceMember", "'lkactor cluster replace'",
		"TransferLeader", "'lkactor cluster transfer-leader'",
	).Replace(err.Error()))
}
