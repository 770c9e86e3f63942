package sqlfence

import (
	"context"
	"slices"

	"time"

	"github.com/leasekeeper/lkactor/actors/internal/runs"
)

// This file has the queries that find runs by the order of their IDs, for cumulative tasks.

func (t runsTable) Previous(ctx context.Context, graph, id string) (runs.Row, error) {
	rows, err := t.query(ctx, t.db, selectRuns+` AND id < ? ORDER BY id DESC LIMIT 1`, graph, id)
	return append(rows, runs.Row{})[0], err
}

func (t runsTable) Later(ctx context.Context, graph, id string) ([]runs.Row, error) {
	const query = selectRuns + ` AND id > ? AND (redo IS NULL OR redo <> ? OR state = '` + runs.Failed + `')
		AND (revision <> 0 OR id = (SELECT min(id) FROM lkactor_runs WHERE graph = ? AND id > ? AND queue >= 0)) ORDER BY id`
	return t.query(ctx, t.db, query, graph, id, runs.Encode([]string{runs.Outdated}), graph, id)
}

func (t runsTable) Unfinished(ctx context.Context, graph string, last runs.Queue, since time.Time) (ids []string, _ error) {
	query := t.withIndex(ctx, "queue", `SELECT id FROM lkactor_runs WHERE graph = ?`) + isNotDone +
		` AND queue <= ? AND (queue > 0 OR ended_at >= ?)`
	// With ORDER BY id, the database would scan the finished runs in the primary key.
	ids, err := t.queryTexts(ctx, t.db, query, graph, int64(last), since.UnixMicro())
	slices.Sort(ids)
	return ids, t.explain(ctx, err)
}
