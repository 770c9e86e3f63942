package machine

// A table stores records by key and gives each a small index. Indexes are reused and stay small, so
// other data structures can be slices instead of maps. Indexes differ between replicas and must
// never affect a result. The zero value is an empty table.
type table[T any] struct {
	byKey   map[string]*T
	records []*T // nil at free indexes
	free    []int
}

func (t *table[T]) len() int          { return len(t.byKey) }
func (t *table[T]) get(key string) *T { return t.byKey[key] }
func (t *table[T]) at(index int) *T   { return t.records[index] }

func (t *table[T]) add(key string, record *T) (index int) {
	if t.byKey == nil {
		t.byKey = make(map[string]*T)
	}
	t.byKey[key] = record
	if last := len(t.free) - 1; last >= 0 {
		index = t.free[last]
		t.free = t.free[:last]
		t.records[index] = record
		return index
	}
	t.records = append(t.records, record)
	return len(t.records) - 1
}

func (t *table[T]) remove(key string, index int) {
	delete(t.byKey, key)
	t.records[index] = nil
	t.free = append(t.free, index)
}

// all iterates over the records in index order.
func (t *table[T]) all(yield func(*T) bool) {
	for _, record := range t.records {
		if record != nil && !yield(record) {
			return
		}
	}
}
