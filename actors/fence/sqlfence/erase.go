package sqlfence

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/leasekeeper/lkactor/actors/internal/runs"
)

// eraseIfPruned is the start of a statement that deletes rows only if the run is pruned, which the
// condition home = 0 tests. Its subquery reads lkactor_runs, and the statement may also delete from
// that table, so it works only in the databases that allow both in one statement.
const eraseIfPruned = `DELETE FROM %s AS t
	WHERE EXISTS (SELECT 1 FROM lkactor_runs r WHERE r.graph = ? AND r.id = ? AND r.home = 0) AND `

// erasable describes each table from which Erase deletes: its name, the column that holds the keys,
// and the column that holds the run's ID, if the table has such a column.
var erasable = [...]struct{ name, key, id string }{
	runs.FenceRows:  {"lkactor_fence", "scope", ""},
	runs.RecordRows: {"lkactor_ledger", "job", "value"},
	runs.ListRows:   {"lkactor_runs", "graph", "id"},
}

func (l tables) Erase(ctx context.Context, graph, id string, from runs.Table, keys []string) error {
	table := erasable[from]
	for chunk := range slices.Chunk(keys, maxJobsPerQuery) {
		query, args := fmt.Sprintf(l.fence.sql.erase, table.name), []any{graph, id}
		if table.id != "" {
			query += `t.` + table.id + ` = ? AND `
			args = append(args, id)
		}
		query += `t.` + table.key + ` IN (?` + strings.Repeat(", ?", len(chunk)-1) + `)`
		for _, key := range chunk {
			if from == runs.FenceRows {
				args = append(args, []byte(key))
			} else {
				args = append(args, key)
			}
		}
		s := l.fence.dialect.forQuery(query, args)
		_, err := l.fence.db.ExecContext(ctx, s.query, s.args...)
		if l.fence.dialect.isDenied(err) {
			return fmt.Errorf("sqlfence: prune: %w; grant the role DELETE on lkactor_fence, lkactor_ledger and lkactor_runs", err)
		}
		if err != nil {
			return l.explain(ctx, l.fence.wrapError(ctx, "prune", err))
		}
	}
	return nil
}
