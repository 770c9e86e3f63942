package randomlog

import (
	"bytes"
	"math/rand/v2"
)

// Sizes of a log, in operations.
const (
	minOps      = 5
	maxOps      = 200
	maxShortOps = 40 // the limit for half of all logs
)

// maxMixRun is the maximum number of operations before the mix profile switches to another profile.
const maxMixRun = 40

// stream selects this package's PCG sequence.
const stream = 0x6c6b6163746f72

// Log returns a random plain log of 5 to 200 JSON-encoded operations. The result depends only on
// seed and p.
func Log(seed uint64, p Profile) [][]byte {
	rng := rand.New(rand.NewPCG(seed, stream))
	size := minOps + rng.IntN(maxOps-minOps+1)
	if rng.IntN(2) == 0 {
		size = minOps + rng.IntN(maxShortOps-minOps+1)
	}
	g := newPlainGen(rng, p, size)
	isMix := p.actions == nil
	if !isMix {
		for !g.full() {
			g.step()
		}
		return g.ops
	}

	others := Profiles[:len(Profiles)-1] // mix is the last profile
	for !g.full() {
		g.p = others[rng.IntN(len(others))]
		end := len(g.ops) + 1 + rng.IntN(maxMixRun)
		for len(g.ops) < end && !g.full() {
			g.step()
		}
	}
	return g.ops
}

// Text formats log as a JSON array with one operation per line.
func Text(log [][]byte) []byte {
	var text bytes.Buffer
	text.WriteString("[")
	for i, op := range log {
		if i > 0 {
			text.WriteString(",\n ")
		}
		text.Write(op)
	}
	text.WriteString("]\n")
	return text.Bytes()
}
