package mcp

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"os"

	"github.com/go-json-experiment/json/jsontext"
	"github.com/modelcontextprotocol/go-sdk/jsonrpc"
	"github.com/modelcontextprotocol/go-sdk/mcp"
	"github.com/spf13/cobra"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/fence/filefence"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
)

// NewCommand returns the command "lkactor mcp".
func NewCommand() *cobra.Command {
	var conn cli.Connection
	var folder, name string
	cmd := &cobra.Command{
		Use:   "mcp",
		Short: "Serve locks to an AI agent over the Model Context Protocol",
		Long: `Run a Model Context Protocol server on standard input and output. Agents that
share a folder use it to acquire locks and to publish files under their fencing
tokens, so that a stale agent cannot overwrite newer work. A file's lock is its
normalized path in the folder, such as docs/plan.md. The locks are released when
the agent exits.`,
		Example: `  lkactor mcp --folder /srv/shared`,
		Args:    cli.ExactArgs(0, "no arguments"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if _, err := os.ReadDir(folder); err != nil {
				return cli.Exitf(cli.ExitConfig, "--folder: %w", err)
			}
			c, err := conn.Dial(cmd.Context())
			if err != nil {
				return err
			}
			defer c.Close()

			a := &agent{
				client: c,
				name:   name,
				folder: filefence.New(folder),
				leases: make(map[string]*client.Lease),
			}
			input := jsonLines(cmd.InOrStdin(), cmd.ErrOrStderr())
			return a.server().Run(cmd.Context(), &mcp.IOTransport{Reader: input, Writer: os.Stdout})
		},
	}
	conn.AddFlags(cmd.Flags())
	cmd.Flags().StringVar(&folder, "folder", ".", "`DIR` in which files are published")
	cmd.Flags().StringVar(&name, "name", "agent", "session `NAME`")
	return cmd
}

// jsonLines returns a reader that drops the input lines that are not JSON-RPC messages. The MCP
// library would exit at the first such line, and the agent would lose its locks.
func jsonLines(in io.Reader, stderr io.Writer) io.ReadCloser {
	r, w := io.Pipe()
	go func() {
		lines := bufio.NewReader(in)
		for {
			line, err := lines.ReadBytes('\n')
			value := bytes.TrimSpace(line)
			_, decodeErr := jsonrpc.DecodeMessage(value)
			if decodeErr == nil && jsontext.Value(value).IsValid() {
				_, _ = fmt.Fprintf(w, "%s\n", value)
			} else if len(value) > 0 {
				fmt.Fprintf(stderr, "lkactor: ignoring a line that is not a JSON-RPC message: %.80q\n", line)
			}
			if err != nil {
				_ = w.CloseWithError(err)
				return
			}
		}
	}()
	return r
}
