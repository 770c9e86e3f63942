package sqlfence

import (
	"context"
	"slices"
	"strings"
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
		AND (revision <> 0 OR id = (SELECT min(id) FROM lkactor_runs WHERE graph = ? AND id > ?)) ORDER BY id`
	return t.query(ctx, t.db, query, graph, id, runs.Encode([]string{runs.Outdated}), graph, id)
}

func (t runsTable) FirstUnfinished(ctx context.Context, graph string, last runs.Queue, since time.Time) (runs.Row, error) {
	query := t.withIndex(ctx, "queue", selectRuns) + isNotDone + ` AND queue <= ? AND (queue > 0 OR ended_at >= ?)`
	// With ORDER BY id, the database would scan the finished runs in the primary key.
	rows, err := t.query(ctx, t.db, query, graph, int64(last), since.UnixMicro())
	slices.SortFunc(rows, func(a, b runs.Row) int { return strings.Compare(a.ID, b.ID) })
	return append(rows, runs.Row{})[0], err
}
