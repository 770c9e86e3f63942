package main

import (
	"context"
	"crypto/rand"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/leasekeeper/lkactor/actors/client"
)

// replacePreviousRun ends the sessions of the last process that used dir, and returns a new run ID
// for this one. Call it once, after durable.Open has locked dir.
func replacePreviousRun(ctx context.Context, c *client.Client, dir string) (runID string, err error) {
	file := filepath.Join(dir, "run-id")
	previous, err := os.ReadFile(file)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", err
	}
	for session, err := range c.Sessions(ctx, "") {
		if err != nil {
			return "", err
		}
		run, labeled := session.Info.Metadata["run"]
		if labeled && run == string(previous) {
			_, err := c.RevokeSession(ctx, session.Info.Id, true)
			if err != nil && !errors.Is(err, client.ErrSessionNotFound) {
				return "", err
			}
		}
	}
	runID = rand.Text()
	return runID, os.WriteFile(file, []byte(runID), 0o600)
}
