package serve

import (
	"crypto/tls"
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/spf13/pflag"

	"github.com/leasekeeper/lkactor/actors/certs"
	"github.com/leasekeeper/lkactor/actors/durable"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
)

// memberFlags holds the flags that serve and restore share.
type memberFlags struct {
	dir string
	id  string
}

func (m *memberFlags) addFlags(f *pflag.FlagSet) {
	f.StringVar(&m.dir, "data", "lkactor.data", "data `DIR`")
	f.StringVar(&m.id, "id", durable.DefaultMember, "`NAME` of this member")
}

// journalFlags holds the flags of serve that configure the journal.
type journalFlags struct {
	memberFlags
	tokenFloor tokenFloor
	members    map[string]string // addresses by name
	join       string
	ca         string
	cert       string
	key        string
}

func (j *journalFlags) addFlags(f *pflag.FlagSet) {
	j.memberFlags.addFlags(f)
	f.Var(&j.tokenFloor, "token-floor",
		"issue only tokens above `N`; with auto, new\nstate starts above the time in microseconds")
	f.StringToStringVar(&j.members, "cluster", nil, "`LIST` of all members, including this one:\na=HOST:PORT,b=...")
	f.StringVar(&j.join, "join", "", "advertise `HOST:PORT` to members and wait for\n'lkactor cluster add'")
	f.StringVar(&j.ca, "cluster-ca", "", "CA `FILE` that signs only member certificates")
	f.StringVar(&j.cert, "cluster-cert", "", "certificate `FILE` of this member")
	f.StringVar(&j.key, "cluster-key", "", "private key `FILE` for --cluster-cert")
}

func (j *journalFlags) clustered() bool { return j.members != nil || j.join != "" }

// config validates the flags and returns the journal's Config. It registers the TLS files with
// the reloader.
func (j *journalFlags) config(files *reloader) (config durable.Config, err error) {
	config.Member = j.id
	useTLS := j.ca != "" || j.cert != "" || j.key != ""
	switch {
	case j.join != "" && j.members != nil:
		return config, cli.Exitf(cli.ExitUsage,
			"use --cluster for an initial member or --join for a later one, not both")
	case j.join != "":
		config.Cluster = &durable.Cluster{Members: map[string]string{j.id: j.join}, Join: true}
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
	address := config.Cluster.Members[j.id]
	config.Cluster.TLS, err = watchFiles(files, flags, func(contents [][]byte) (*tls.Config, error) {
		ca := certs.File{Path: j.ca, Data: contents[0]}
		cert := certs.File{Path: j.cert, Data: contents[1]}
		key := certs.File{Path: j.key, Data: contents[2]}
		tlsConfig, err := parseClusterTLS(ca, cert, key, j.id, address)
		if err != nil {
			return nil, err
		}
		err = files.authorities.setCluster(ca.Data)
		return tlsConfig, err
	}, j.ca, j.cert, j.key)
	return config, err
}

// A skipList is the value of --skip-entry.
type skipList []durable.Skip

func (l *skipList) addFlag(f *pflag.FlagSet) {
	f.Var(l, "skip-entry", "`LIST` of log entries that cannot be applied:\nINDEX:CHECKSUM,...")
}

func (*skipList) Type() string { return "list" }

func (l *skipList) String() string {
	var items []string
	for _, s := range *l {
		items = append(items, fmt.Sprintf("%d:%08x", s.Index, s.Checksum))
	}
	return strings.Join(items, ",")
}

func (l *skipList) Set(text string) error {
	for item := range strings.SplitSeq(text, ",") {
		var s durable.Skip
		// The newline in the format makes Sscanf reject any text after the checksum.
		if _, err := fmt.Sscanf(item, "%d:%x\n", &s.Index, &s.Checksum); err != nil {
			return errors.New("want INDEX:CHECKSUM from the server's error, such as 812:1f3c09ab")
		}
		*l = append(*l, s)
	}
	return nil
}

// journalError is like cli.WithFlagNames, but also says how to skip a log entry that panicked. It
// returns nil if err is nil.
func journalError(err error) error {
	if err == nil {
		return nil
	}
	entry := regexp.MustCompile(`entry (\d+) with checksum (\w{8}):.*panic`).FindStringSubmatch(err.Error())
	if entry != nil {
		err = fmt.Errorf("%w\nIf this entry fails on every member, restart all of them with --skip-entry %s:%s",
			err, entry[1], entry[2])
	}
	return cli.WithFlagNames(err)
}
