package serve

import (
	"crypto/tls"

	"github.com/spf13/pflag"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/durable"
	"github.com/leasekeeper/lkactor/actors/plumbing/certs"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
)

// journalFlags holds the flags of serve that configure the journal.
type journalFlags struct {
	cli.MemberFlags
	tokenFloor cli.TokenFloor
	members    map[string]string // addresses by name
	join       string
	ca         string
	cert       string
	key        string
}

func (j *journalFlags) addFlags(f *pflag.FlagSet) {
	j.AddFlags(f)
	j.tokenFloor = cli.TokenFloor(actors.AutoTokenFloor)
	f.Var(&j.tokenFloor, "token-floor",
		"issue only tokens above `N`; with auto, new\nstate starts above the time in microseconds,\nand with 0, at token 1")
	f.StringToStringVar(&j.members, "cluster", nil, "`LIST` of all members, including this one:\na=HOST:PORT,b=...")
	f.StringVar(&j.join, "join", "", "advertise `HOST:PORT` to members and wait for\n'lkactor cluster add'")
	f.StringVar(&j.ca, "cluster-ca", "", "CA `FILE` that signs only member certificates")
	f.StringVar(&j.cert, "cluster-cert", "", "certificate `FILE` of this member")
	f.StringVar(&j.key, "cluster-key", "", "private key `FILE` for --cluster-cert")
}

// engineFloor returns --token-floor as a value for [actors.Config], where zero means the default.
func (j *journalFlags) engineFloor() actors.Token {
	if j.tokenFloor == 0 {
		return actors.NoTokenFloor
	}
	return actors.Token(j.tokenFloor)
}

func (j *journalFlags) clustered() bool { return j.members != nil || j.join != "" }

// config validates the flags and returns the journal's Config. It registers the TLS files with
// the reloader.
func (j *journalFlags) config(files *reloader) (config durable.Config, err error) {
	config.Member = j.ID
	useTLS := j.ca != "" || j.cert != "" || j.key != ""
	switch {
	case j.join != "" && j.members != nil:
		return config, cli.Exitf(cli.ExitUsage,
			"use --cluster for an initial member or --join for a later one, not both")
	case j.join != "":
		config.Cluster = &durable.Cluster{Members: map[string]string{j.ID: j.join}, Join: true}
	case j.members != nil:
		config.Cluster = &durable.Cluster{Members: j.members}
	case useTLS:
		return config, cli.Exitf(cli.ExitUsage,
			"--cluster-ca, --cluster-cert and --cluster-key require --cluster or --join")
	}
	if !useTLS {
		return config, nil
	}

	const flags = "--cluster-ca, --cluster-cert and --cluster-key"
	if j.ca == "" || j.cert == "" || j.key == "" {
		return config, cli.Exitf(cli.ExitUsage, "%s must be used together", flags)
	}
	address := config.Cluster.Members[j.ID]
	config.Cluster.TLS, err = watchFiles(files, flags, func(contents [][]byte) (*tls.Config, error) {
		ca := certs.File{Path: j.ca, Data: contents[0]}
		cert := certs.File{Path: j.cert, Data: contents[1]}
		key := certs.File{Path: j.key, Data: contents[2]}
		tlsConfig, err := parseClusterTLS(ca, cert, key, j.ID, address)
		if err != nil {
			return nil, err
		}
		err = files.authorities.setCluster(ca.Data)
		return tlsConfig, err
	}, j.ca, j.cert, j.key)
	return config, err
}
