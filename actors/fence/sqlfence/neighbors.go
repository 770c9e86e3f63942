package sqlfence

import (
	"context"
	"time"

	"github.com/leasekeeper/lkactor/actors/internal/runs"
)

// This file has the queries that find runs by the order of their IDs, for cumulative tasks.

func (t runsTable) Previous(ctx context.Context, graph, id string) (runs.Row, error) {
	rows, err := t.query(ctx, t.db, selectRuns+` AND id < ? ORDER BY id DESC LIMIT 1`, graph, id)
	return append(rows, runs.Row{})[0], err
}

func (t runsTable) Later(ctx context.Context, graph, id string) ([]runs.Row, error) {
	return t.query(ctx, t.db, selectRuns+` AND id > ? AND revision <> 0 AND (redo IS NULL OR redo <> ?) ORDER BY id`,
		graph, id, runs.Encode([]string{runs.Outdated}))
}

func (t runsTable) FirstUnfinished(ctx context.Context, graph string, since time.Time) (runs.Row, error) {
	query := t.withIndex(ctx, "queue", selectRuns) + isNotDone + ` AND (queue > 0 OR ended_at >= ?) ORDER BY id LIMIT 1`
	rows, err := t.query(ctx, t.db, query, graph, since.UnixMicro())
	return append(rows, runs.Row{})[0], err
}
