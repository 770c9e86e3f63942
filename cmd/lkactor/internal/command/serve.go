package command

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"log/slog"
	"net"
	"time"

	"github.com/asynkron/protoactor-go/actor"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	otelprometheus "go.opentelemetry.io/otel/exporters/prometheus"
	"go.opentelemetry.io/otel/sdk/metric"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/durable"
	"github.com/leasekeeper/lkactor/actors/server"
	"github.com/leasekeeper/lkactor/lockactor/lease"
)

const (
	// engineStopTimeout limits the leadership transfer and the final writes at shutdown.
	engineStopTimeout = 10 * time.Second
	// drainTimeout is how long clients then have to read their last responses.
	drainTimeout = 500 * time.Millisecond
)

// serveFlags holds the flags of lkactor serve.
type serveFlags struct {
	journal             journalFlags
	listen, debugListen string
	memory, history     bool
	tlsCert, tlsKey     string
	clientCA, tokenFile string
	clusterListen       string
	electionTimeout     time.Duration
}

func newServe() *cobra.Command {
	var s serveFlags
	cmd := &cobra.Command{
		Use:   "serve",
		Short: "Run a lock server",
		Long: `Run a lock server until SIGTERM or Ctrl-C. Sessions and leases are stored in the
data directory and survive a restart.

Listening beyond loopback requires TLS and authentication:

  lkactor serve --listen :7411 --tls-cert server.pem --tls-key server.key \
    --token-file tokens

The token file has one line per user: NAME API-KEY [ROLE]. ROLE is look
(viewer), use (user, the default) or operate (admin). Write - as the key of a
user who has a client certificate. SIGHUP reloads the file.`,
		Args: takes(0, "no argument"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := s.validate(cmd.Flags()); err != nil {
				return err
			}
			return s.run(cmd.Context(), cmd.OutOrStdout(), slog.New(slog.NewTextHandler(cmd.ErrOrStderr(), nil)))
		},
	}
	f := cmd.Flags()
	f.StringVar(&s.listen, "listen", defaultServer, "`ADDR` for clients")
	f.StringVar(&s.debugListen, "debug-listen", "", "serve pprof on this loopback `ADDR`")
	f.BoolVar(&s.memory, "memory", false, "store nothing; a restart frees all locks and\nreuses tokens (for testing only)")
	f.BoolVar(&s.history, "history", false, "record every request in DIR/history")
	f.StringVar(&s.tlsCert, "tls-cert", "", "server certificate `FILE`")
	f.StringVar(&s.tlsKey, "tls-key", "", "private key `FILE` for --tls-cert")
	f.StringVar(&s.clientCA, "client-ca", "", "CA bundle `FILE` for client certificates; the\ncommon name is the user's name")
	f.StringVar(&s.tokenFile, "token-file", "", "`FILE` of users, API keys and roles")
	f.StringVar(&s.clusterListen, "cluster-listen", "", "`ADDR` to bind for members")
	f.DurationVar(&s.electionTimeout, "election-timeout", durable.DefaultTimeout, "`TIME` to wait for a silent leader\n")
	s.journal.addFlags(f)
	return cmd
}

func (s *serveFlags) authenticates() bool { return s.tokenFile != "" || s.clientCA != "" }

// validate rejects contradictory flags, and flags that would expose the server.
func (s *serveFlags) validate(f *pflag.FlagSet) error {
	loopback, err := isLoopback("--listen", s.listen)
	switch {
	case err != nil:
		return err
	case !loopback && (s.tlsCert == "" || !s.authenticates()):
		return exitf(ExitUsage, "--listen %s is reachable from other machines and requires "+
			"--tls-cert, --tls-key, and --token-file or --client-ca", s.listen)
	case s.memory && (s.history || s.journal.clustered() || f.Changed("data")):
		return exitf(ExitUsage, "--memory cannot be combined with --data, --history, --cluster or --join")
	case s.authenticates() && s.journal.clustered() && s.journal.cert == "":
		return exitf(ExitUsage, "a cluster with authentication requires --cluster-ca, --cluster-cert and "+
			"--cluster-key; otherwise any local program could act as a member")
	case s.debugListen == "":
		return nil
	}
	if loopback, err = isLoopback("--debug-listen", s.debugListen); err == nil && !loopback {
		return exitf(ExitUsage, "--debug-listen must be a loopback address, such as 127.0.0.1:6060")
	}
	return err
}

func (s *serveFlags) run(ctx context.Context, stdout io.Writer, logger *slog.Logger) error {
	options, err := s.journal.options()
	if err != nil {
		return err
	}
	if c := options.Cluster; c != nil {
		c.Listen, c.Timeout = s.clusterListen, s.electionTimeout
	}
	serverConfig := server.Config{Logger: logger}
	if s.authenticates() {
		users := &userFile{path: s.tokenFile}
		if err := users.load(); err != nil {
			return err
		}
		defer users.reloadOnSIGHUP(logger)()
		serverConfig.Authenticate = users.authenticate
	}
	listener, err := s.listenForClients()
	if err != nil {
		return err
	}
	defer listener.Close()
	if s.debugListen != "" {
		debug, err := serveDebug(s.debugListen, logger)
		if err != nil {
			return err
		}
		defer debug.Close()
	}

	registry := prometheus.NewRegistry()
	registry.MustRegister(collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	exporter, err := otelprometheus.New(otelprometheus.WithRegisterer(registry))
	if err != nil {
		return err
	}
	serverConfig.Metrics = promhttp.HandlerFor(registry, promhttp.HandlerOpts{})
	engineConfig := actors.Config{
		Logger:     logger,
		Meter:      metric.NewMeterProvider(metric.WithReader(exporter)).Meter("lkactor"),
		TokenFloor: lease.Token(s.journal.tokenFloor),
	}
	storage := "memory only"
	if !s.memory {
		options.History = s.history
		journal, err := durable.Open(s.journal.dir, options)
		if err != nil {
			return &codeError{ExitConfig, withFlagNames(err)}
		}
		defer journal.Close()
		engineConfig.Journal, serverConfig.Journal, storage = journal, journal, s.journal.dir
	}
	system := newActorSystem()
	defer system.Shutdown()
	engine, err := actors.Start(system, engineConfig)
	if err != nil {
		return &codeError{ExitConfig, withFlagNames(err)}
	}
	fmt.Fprintf(stdout, "lkactor serves locks on %s and keeps its state in %s\n", listener.Addr(), storage)
	return s.serve(ctx, engine, server.New(engine, serverConfig), listener)
}

// serve runs srv until ctx is done or something fails, and then stops it and the engine.
func (s *serveFlags) serve(ctx context.Context, engine *actors.Engine, srv *server.Server, l net.Listener) (err error) {
	failed := make(chan error, 2)
	go func() { failed <- srv.Serve(l) }()
	if s.journal.clustered() {
		go func() { failed <- srv.ServeMembers() }()
	}
	select {
	case <-ctx.Done():
	case <-engine.Done():
		err = engine.Err()
	case err = <-failed:
	}
	// The engine stops first, so that the leadership transfer does not wait for slow clients.
	stopCtx, cancel := context.WithTimeout(context.Background(), engineStopTimeout)
	defer cancel()
	err = cmp.Or(engine.Stop(stopCtx), err)
	drainCtx, cancel := context.WithTimeout(context.Background(), drainTimeout)
	defer cancel()
	_ = srv.Shutdown(drainCtx) // clients that are cut off retry
	return err
}

func (s *serveFlags) listenForClients() (net.Listener, error) {
	var config *tls.Config
	var err error
	if cmp.Or(s.tlsCert, s.tlsKey, s.clientCA) != "" {
		config = &tls.Config{NextProtos: []string{"h2", "http/1.1"}}
		if config.Certificates, err = loadKeyPair("--tls-cert and --tls-key", s.tlsCert, s.tlsKey); err != nil {
			return nil, err
		}
	}
	if s.clientCA != "" {
		config.ClientAuth = tls.VerifyClientCertIfGiven
		if config.ClientCAs, err = loadCA("--client-ca", s.clientCA); err != nil {
			return nil, err
		}
	}
	listener, err := net.Listen("tcp", s.listen)
	if err != nil {
		return nil, exitf(ExitUnavailable, "--listen: %w", err)
	}
	if config != nil {
		listener = tls.NewListener(listener, config)
	}
	return listener, nil
}

// newActorSystem returns an actor system that writes no log of its own.
func newActorSystem() *actor.ActorSystem {
	return actor.NewActorSystem(actor.WithLoggerFactory(func(*actor.ActorSystem) *slog.Logger {
		return slog.New(slog.DiscardHandler)
	}))
}
