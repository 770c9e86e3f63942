package browsertest

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/asynkron/protoactor-go/actor"
	"github.com/chromedp/chromedp"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/server"
	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// A console is a server on which "mail" waits for "report", which waits for "loader".
type console struct {
	t       *testing.T
	engine  *actors.Engine
	client  *client.Client
	config  server.Config
	server  *server.Server
	address string
}

func startConsole(t *testing.T, config server.Config) *console {
	quiet := slog.New(slog.DiscardHandler)
	system := actor.NewActorSystem(actor.WithLoggerFactory(func(*actor.ActorSystem) *slog.Logger { return quiet }))
	engine, err := actors.Start(system, actors.Config{})
	c := &console{t: t, engine: engine, config: config, address: "127.0.0.1:0"}
	c.check(err)
	c.client = engine.Client()
	c.serve()
	t.Cleanup(func() {
		c.check(errors.Join(c.server.Close(), c.client.Close(), engine.Stop(context.Background())))
		system.Shutdown()
	})
	c.job("loader", "warehouse")
	c.job("report", "reports", "warehouse")
	c.job("mail", "reports")
	return c
}

func (c *console) check(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *console) serve() {
	l, err := net.Listen("tcp", c.address)
	c.check(err)
	c.server, c.address = server.New(c.engine, c.config), l.Addr().String()
	go c.server.Serve(l)
}

func (c *console) open(p *page, fragment string) {
	p.run(chromedp.Navigate("http://" + c.address + "/" + fragment))
}

// job returns a session that holds the locks or is queued for one of them.
func (c *console) job(name string, locks ...string) *client.Session {
	s, err := c.client.NewSession(c.t.Context(), name,
		client.SessionTTL(time.Hour), client.Metadata(map[string]string{"host": "host"}))
	c.check(err)
	settled, done := context.WithCancel(c.t.Context())
	go func() {
		defer done()
		_, _ = s.AcquireAll(c.t.Context(), locks, client.OnQueued(func(string, *pb.AcquireResponse) { done() }))
	}()
	<-settled.Done()
	return s
}

// waitFor waits until a JavaScript expression is true.
func (p *page) waitFor(condition string) {
	p.t.Helper()
	for deadline := time.Now().Add(patience / 3); !eval[bool](p, condition); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(deadline) {
			p.t.Fatalf("timed out waiting for %s on:\n%s", condition, p.text("body"))
		}
	}
}

func (p *page) waitForText(text string) {
	p.t.Helper()
	p.waitFor(fmt.Sprintf("document.body.innerText.includes(%q)", text))
}

// typeInto sends keys to an element. Unlike chromedp.SendKeys, it tolerates a redraw in between.
func (p *page) typeInto(selector, keys string) {
	eval[any](p, fmt.Sprintf("document.querySelector(%q).focus()", selector))
	p.run(chromedp.KeyEvent(keys))
}

func (p *page) forceRevoke() {
	p.waitForText("Recent history")
	p.typeInto("main button:last-of-type", "\r")
	p.waitForText("Its job may still run")
	p.typeInto("#yes", "\r")
}

// An operator finds the job that blocks all others and revokes its lease, using only the keyboard.
func TestConsole(t *testing.T) {
	c := startConsole(t, server.Config{})
	for _, width := range []int64{390, 1200} {
		p := tab(t, width, 800)
		c.open(p, "")
		p.waitForText("mail@host has waited")
		text := p.text("main")
		if strings.Count(text, "blocked by loader@host, which holds warehouse") != 2 || strings.Count(text, "indirectly") != 1 {
			t.Errorf("unexpected waits:\n%s", text)
		}
		p.typeInto("#search input", "mail\r")
		p.waitForText("warehouse is held by loader@host")
		if eval[bool](p, "document.documentElement.scrollWidth > innerWidth") {
			t.Errorf("the page is wider than %d pixels", width)
		}
		p.typeInto("main a", "\r")
		p.waitForText("loader@host is not waiting")
		c.open(p, "#locks=rep")
		p.waitForText("reports report@host; 1 waiting")
	}

	p := tab(t, 1200, 800)
	c.open(p, "#lock=warehouse")
	p.forceRevoke()
	p.waitForText("warehouse is held by report")
	p.waitFor(`document.querySelectorAll("svg rect.held").length == 2`)

	// The page catches up on events that it missed during an outage.
	c.check(c.server.Close())
	p.waitForText("unreachable")
	_, err := c.client.Revoke(t.Context(), "warehouse", 2, true)
	c.check(err)
	c.check(c.job("late", "warehouse").Close())
	c.serve()
	p.waitFor(`document.querySelectorAll("svg rect.held").length == 3`)

	c.check(c.client.Write(t.Context(), "warehouse", "monday.csv", "rows", 2))
	_ = c.client.Write(t.Context(), "warehouse", "monday.csv", "rows", 1)
	c.open(p, "")
	p.waitForText("loader@host tried to write monday.csv with stale token 1 of warehouse")
}

func TestConsoleLogin(t *testing.T) {
	c := startConsole(t, server.Config{Authenticate: func(r *http.Request) (*access.User, error) {
		if r.Header.Get("Authorization") != "Bearer open sesame" {
			return nil, errors.New("invalid API key")
		}
		roles := map[string]access.Role{"": access.RoleViewer}
		return &access.User{Name: "ops", Roles: roles, Quota: access.TenantQuota()}, nil
	}})
	p := tab(t, 800, 800)
	c.open(p, "")
	for _, key := range []string{"wrong", "open sesame"} {
		p.waitFor(`document.querySelector("#login[open] #key")?.value === ""`)
		p.typeInto("#key", key+"\r")
	}
	p.waitForText("mail@host has waited")
	c.open(p, "#lock=warehouse")
	p.forceRevoke()
	p.waitForText("have the admin role")
}
