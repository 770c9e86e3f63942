package graph

import (
	"context"
	"fmt"
	"testing"
)

// linkLayers links layers of the given width. Each task comes after some of the previous layer.
func linkLayers(tb testing.TB, tasks, width, parents int) []*node {
	g := Graph{Name: "g", ID: "1"}
	for i := range tasks {
		t := Task{Name: fmt.Sprint(i), Work: Repeat(func(context.Context, Attempt) error { return nil })}
		for p := 0; p < parents && i >= width; p++ {
			t.After = append(t.After, fmt.Sprint((i/width-1)*width+(i+p)%width))
		}
		g.Tasks = append(g.Tasks, t)
	}
	nodes, err := link(&g)
	if err != nil {
		tb.Fatal(err)
	}
	return nodes
}

func TestBlockedTasksAreCountedOnce(t *testing.T) {
	const tasks, width = 3000, 3
	nodes := linkLayers(t, tasks, width, width)
	for _, done := range []int{0, 700} { // as in two rounds
		for _, n := range nodes[:done] {
			n.Status = AlreadyDone
		}
		countBlocked(nodes)
		for _, n := range nodes[done:] {
			if want := tasks - (n.index/width+1)*width; n.blocks != want {
				t.Fatalf("with %d done, task %s blocks %d, want %d", done, n.Name, n.blocks, want)
			}
		}
	}
}

func BenchmarkCountBlocked(b *testing.B) {
	for _, parents := range []int{2, 40} {
		b.Run(fmt.Sprint("parents=", parents), func(b *testing.B) {
			nodes := linkLayers(b, 50_000, 500, parents)
			for b.Loop() {
				countBlocked(nodes)
			}
		})
	}
}
