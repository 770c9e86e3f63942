package randomlog

import "fmt"

// repeat logs a valid repeat. Its last run is often later than the next operation's timestamp
// (O11).
func (g *plainGen) repeat() {
	g.tick()
	count := 1 + g.rng.Int64N(12)
	if g.percent(10) {
		count = 1 + g.rng.Int64N(80)
	}
	step := pick(g, []int64{0, 0, 0, 1, 1, 2, 3, g.p.ttl.hi})
	g.emit("repeat", count, step, g.template())
	if g.percent(50) {
		g.now += (count - 1) * step
	}
}

// template returns a valid template. Occasionally it picks a template that is accepted but fails in
// every run.
func (g *plainGen) template() raw {
	client := g.pattern("c", len(g.clients))
	lock := g.pattern("L", len(g.locks))
	ttl := g.between(g.p.ttl)
	var list []string
	switch g.rng.IntN(12) {
	case 0, 1, 2, 3:
		list = encodeAll("acquire", client, lock, ttl)
	case 4:
		list = encodeAll("acquire", client, lock, ttl, "shared")
	case 5:
		list = encodeAll("release", client, lock)
	case 6:
		list = encodeAll("renew", client, lock, ttl)
	case 7:
		list = encodeAll("write", lock, g.pattern("k", 3), g.pattern("v", 100), 1+g.rng.IntN(4))
	case 8:
		list = encodeAll("read", lock, g.pattern("k", 3))
	case 9:
		list = encodeAll("inspect", lock)
	case 10:
		list = encodeAll("status", client)
	default:
		return pick(g, failingTemplates)
	}
	return raw(jsonArray(list))
}

// pattern returns a name that usually has placeholders.
func (g *plainGen) pattern(prefix string, n int) string {
	switch g.rng.IntN(8) {
	case 0, 1, 2:
		return fmt.Sprintf("%s{i%%%d}", prefix, 1+g.rng.IntN(n))
	case 3:
		return fmt.Sprintf("%s{i+%d%%%d}", prefix, g.rng.IntN(5), 1+g.rng.IntN(n))
	case 4:
		return prefix + "{i}"
	case 5:
		return fmt.Sprintf("%s{i+%d}", prefix, g.rng.IntN(3))
	case 6:
		return prefix + pick(g, []string{"{{i}}", "{i+}", "{i%}", "{", "{i}{i}", "{i+007%010}", "{I}", "{i%2+1}"})
	}
	return fmt.Sprintf("%s%d", prefix, g.rng.IntN(n))
}

// invalidRepeat logs a repeat whose count, step or template is invalid or barely valid (R3).
func (g *plainGen) invalidRepeat() {
	g.tick()
	args := []any{raw("2"), raw("1"), g.template()}
	switch g.rng.IntN(5) {
	case 0:
		args[0] = pick(g, badCounts)
	case 1:
		args[1] = pick(g, badSteps)
	case 2:
		// Use the largest valid step, or one more. The unknown operation keeps the clock from
		// moving.
		count := 2 + g.rng.Int64N(9)
		largest := (maxInstant - g.now) / (count - 1)
		args = []any{count, largest + g.rng.Int64N(2), raw(`["frob"]`)}
	default:
		args[2] = pick(g, badTemplates)
	}
	g.emit("repeat", args...)
}

// maxInstant is the latest time in a plain log (O9).
const maxInstant = 1 << 62

var badCounts = []raw{
	"0", "-0", "-1", "100001", "1.0", "1e1", `"2"`, "null", "true", "[]", "4611686018427387905",
	"1000000000000000000000000000000",
}

// badSteps are invalid, except that 2^62 is valid while the clock is at or below zero.
var badSteps = []raw{
	"-1", "0.5", "1e0", `"1"`, "null", "false", "{}", "4611686018427387904", "4611686018427387905",
	"-4611686018427387904", "9223372036854775807", "9223372036854775808", "1000000000000000000000000000000",
}

var badTemplates = []raw{
	`"inspect"`, `{}`, `null`, `7`, `[]`, `[7]`, `[null,"L0"]`, `[["inspect","L0"]]`, `["repeat",1,0,["inspect","L0"]]`,
	`["repeat"]`, `["inspect","{i%0}"]`, `["inspect","a{i+3%00}"]`, `["inspect","{i+1234567890123456789}"]`,
	`["inspect","{i%0000000000000000001}"]`, `["frob","{i%0}"]`, `["inspect","L0","{i%0}"]`, `["\ud800","L0"]`,
	`["write","L0","k","{i}{i%0}",1]`, `["acquire","c0","L0",5,"{i+0000000000000000000}"]`,
}

var failingTemplates = []raw{
	`["frob","{i}"]`, `[""]`, `["tick"]`, `["Repeat",1]`, `["acquire"]`, `["acquire","c{i}","L0",0]`,
	`["acquire","c{i}","L0","{i}"]`, `["acquire","","L0",5]`, `["renew","nobody{i}","L0",5]`, `["inspect{i}","L0"]`,
	`["inspect",["{i%0}"]]`, `["inspect",{"{i}":"{i%0}"}]`, `["inspect","\ud800{i%0}"]`, `["write","L0","k0","v",0]`,
	`["release","c{i}"]`, `["acquire","c0","L0",5,"{i}"]`, `["acquire","c{i}","L0",1.5]`, `["read","L0",null]`,
	`["acquire","{\u0069}","L{i%2}",9]`, `["write","L{i%2}","k0","granted",7]`,
}
