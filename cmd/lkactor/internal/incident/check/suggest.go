package check

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// Limits of the search for a mapping.
const (
	sampleSize      = 40 // entries
	maxSampleBytes  = 2000
	maxEventGuesses = 3
	maxSources      = 16
)

var (
	// misread lists the doubts that a wrong mapping causes.
	misread = []Kind{NoContention, MissingFact, NoGrant, RepeatedGrant}

	relevantPattern = regexp.MustCompile(`(?i)(^|[^bc])lock|lease|mutex|leader|semaphore|acquir`)
	wordPattern     = regexp.MustCompile(`\pL{2,}`)
	verbPattern     = regexp.MustCompile(`(s|ed|en|ing|[A-Z])$`)
	// boringKeys are the fields that name neither an owner nor a lock.
	boringKeys = slices.Concat(timeKeys, messageKeys, resultKeys, tokenKeys, ttlKeys, modeKeys,
		strings.Fields("level severity logger caller source"))
)

// sample keeps the first entries for suggest.
func (p *parser) sample(e *entry, hasKeyword bool) {
	switch {
	case len(p.relevant) == sampleSize || len(e.Text) > maxSampleBytes:
	case hasKeyword && relevantPattern.MatchString(e.Text):
		p.relevant = append(p.relevant, e)
	case len(p.other) < sampleSize:
		p.other = append(p.other, e)
	}
}

// suggest searches for a mapping under which the sample makes sense: releases match grants, and
// some lock has two owners. Whether it then shows a fault plays no part in the choice. If there is
// no such mapping and nothing could be checked, suggest describes one relevant line.
func (p *parser) suggest() *Suggestion {
	if len(p.redis.locks) > 0 || p.postgres.lock != "" {
		return nil // the format is known, so the log itself lacks something
	}
	samples := slices.DeleteFunc([][]*entry{p.relevant, p.other}, func(s []*entry) bool { return s == nil })
	for _, sample := range samples {
		for _, g := range p.guessEvents(sample) {
			if specs := p.guessFacts(sample, g); specs != nil {
				return &Suggestion{Line: g.grant.evidence(), Maps: specs, Tested: true}
			}
		}
	}
	if len(samples) == 0 || !p.report.hasDoubt(NoContention) {
		return nil
	}
	isGrant := func(e *entry) bool { return p.kindOf(e) == granted }
	e := samples[0][max(0, slices.IndexFunc(samples[0], isGrant))]
	words := wordPattern.FindAllString(e.prose+" "+e.Text, -1)
	i := max(slices.IndexFunc(words, func(w string) bool { return nouns[strings.ToLower(w)] }), 1)
	phrase := strings.Join(words[i-1:min(i+1, len(words))], ".*")
	if phrase == "" || !regexp.MustCompile(phrase).MatchString(e.Text) {
		return nil
	}
	specs := []string{fmt.Sprintf("%s=~%s", cmp.Or(p.kindOf(e), granted), phrase)}
	if ev := guess(e); ev.guessed {
		specs = append(specs, "owner="+cmp.Or(sourcesIn(e)...))
	}
	return &Suggestion{Line: e.evidence(), Maps: p.withSpecs(specs)}
}

// kindOf returns the mappable event that e is recognized as, or "".
func (p *parser) kindOf(e *entry) eventKind {
	e.parse()
	kind := cmp.Or(p.opts.Mapping.kind(e), guess(e).kind)
	if kind == releasing {
		return released
	} else if slices.Contains(mappableKinds, kind) {
		return kind
	}
	return ""
}

// An eventGuess is a way to recognize grants and releases.
type eventGuess struct {
	specs []string // empty if they are already recognized
	grant *entry   // the first grant
}

// A word is a candidate for the word that marks grants or releases.
type word struct {
	source string // empty for the events that are already recognized
	lines  []int  // indexes into the sample
	score  int    // 1 if it looks like a verb
}

// guessEvents returns the likeliest ways to recognize grants and releases. It looks for two words
// that never share a line, are about equally frequent, and of which the first always leads.
func (p *parser) guessEvents(sample []*entry) (guesses []eventGuess) {
	var words []word
	known := make(map[eventKind][]int)
	for i, e := range sample {
		kind := p.kindOf(e)
		known[kind] = append(known[kind], i)
		for _, text := range wordPattern.FindAllString(e.Text, -1) {
			source := `~\b` + text + `\b`
			if !regexp.MustCompile(source[1:]).MatchString(e.Text) { // as in LOCK_TAKEN
				source = "~" + text
			}
			if j := slices.IndexFunc(words, func(w word) bool { return w.source == source }); j < 0 {
				words = append(words, word{source, []int{i}, len(verbPattern.FindAllString(text, 1))})
			} else if !slices.Contains(words[j].lines, i) {
				words[j].lines = append(words[j].lines, i)
			}
		}
	}
	words = slices.DeleteFunc(words, func(w word) bool { // keep those that only unrecognized lines have
		return slices.ContainsFunc(w.lines, func(i int) bool { return !slices.Contains(known[""], i) })
	})
	starts, ends := words, words
	if lines := known[granted]; lines != nil {
		starts, guesses = []word{{lines: lines}}, []eventGuess{{grant: sample[lines[0]]}}
	}
	if lines := known[released]; lines != nil {
		ends = []word{{lines: lines}}
	}

	var pairs [][2]word
	for _, start := range starts {
		for _, end := range ends {
			open := len(start.lines) - len(end.lines)
			valid := len(end.lines) >= 2 && open >= 0 && open <= 2 && start.source != end.source
			for i := 0; valid && i < len(end.lines); i++ {
				valid = start.lines[i] < end.lines[i] && !slices.Contains(start.lines, end.lines[i])
			}
			if valid {
				pairs = append(pairs, [2]word{start, end})
			}
		}
	}
	// Prefer verbs and frequent words. Of steps such as "wants", "takes" and "drops", prefer the
	// last two.
	slices.SortStableFunc(pairs, func(x, y [2]word) int {
		return cmp.Or(y[0].score+y[1].score-x[0].score-x[1].score, len(y[1].lines)-len(x[1].lines),
			y[1].lines[0]-x[1].lines[0], y[0].lines[0]-x[0].lines[0])
	})
	pairs = slices.CompactFunc(pairs, func(x, y [2]word) bool {
		return slices.Equal(x[0].lines, y[0].lines) && slices.Equal(x[1].lines, y[1].lines)
	})
	for _, pair := range pairs[:min(len(pairs), maxEventGuesses)] {
		specs := []string{"granted=" + pair[0].source, "released=" + pair[1].source}
		guesses = append(guesses, eventGuess{specs, sample[pair[0].lines[0]]})
	}
	return guesses
}

// guessFacts returns the first mapping that extends g and fits the sample, or nil.
func (p *parser) guessFacts(sample []*entry, g eventGuess) []string {
	sources := sourcesIn(g.grant)
	locks := []string{""} // keeps what is detected or mapped
	if guess(g.grant).lock == "" || g.specs != nil && g.grant.lookup(lockKeys) == "" {
		// Names tend to come last. Fields have no such order, but there are few of them.
		for i, source := range slices.Backward(sources) {
			if source[0] != '~' || i >= len(sources)-3 {
				locks = append(locks, source)
			}
		}
		locks = append(locks, "=lock")
	}
	for _, lock := range locks {
		for _, owner := range append([]string{""}, sources...) {
			specs := p.withSpecs(append([]string{"lock=" + lock, "owner=" + owner}, g.specs...))
			if !slices.Equal(specs, p.opts.Mapping.specs) && p.fits(sample, specs, g.specs != nil) {
				return specs
			}
		}
	}
	return nil
}

// withSpecs returns the user's mapping with the non-empty specs added or replaced.
func (p *parser) withSpecs(specs []string) []string {
	all := slices.Clone(p.opts.Mapping.specs)
	for _, spec := range specs {
		if name, source, _ := strings.Cut(spec, "="); source != "" {
			all = slices.DeleteFunc(all, func(old string) bool { return strings.HasPrefix(old, name+"=") })
			all = append(all, spec)
		}
	}
	return all
}

// fits reports whether the sample makes sense under the mapping.
func (p *parser) fits(sample []*entry, specs []string, guessedEvents bool) bool {
	mapping, err := ParseMapping(specs)
	if err != nil {
		return false
	}
	trial := newParser(p.opts)
	trial.opts.Mapping, trial.severalSources, trial.strict = mapping, p.severalSources, true
	for _, e := range sample {
		for _, ev := range trial.recognize(e) {
			trial.record(e, ev)
		}
	}
	report := trial.analyze()
	return report.contended && !report.hasDoubt(misread...) && !(guessedEvents && report.hasDoubt(NoRelease))
}

// sourcesIn returns a source for each value in e that could name an owner or a lock.
func sourcesIn(e *entry) (sources []string) {
	isCandidate := func(t token) bool {
		return t.text != "" && strings.Contains(e.prose, t.raw) && // not a timestamp or a field
			!levels[t.word] && !nouns[t.word] && !fillers[t.word] && !terminators[t.word] &&
			!rulePattern.MatchString(t.word) && !sourceLocation.MatchString(t.text)
	}
	switch tokens, columns := tokenize(e.Text), e.columns(); {
	case e.reader.table != nil || strings.HasPrefix(e.Text, "{"):
	case len(columns) > max(3, len(tokens)):
		for i, column := range columns {
			if slices.ContainsFunc(tokenize(column), isCandidate) && !timestampPattern.MatchString(column) {
				sources = append(sources, strconv.Itoa(i+1))
			}
		}
	default:
		for i, t := range tokens {
			if isCandidate(t) && i == len(tokens)-1 {
				sources = append(sources, `~([\w/]\S*\w|\w)\W*$`)
			} else if isCandidate(t) {
				sources = append(sources, fmt.Sprintf(`~^(?:\S+\s+){%d}\W*(\S*\w)`, i))
			}
		}
	}
	for _, f := range e.fields {
		if !slices.Contains(boringKeys, f.key) {
			sources = append(sources, f.path)
		}
	}
	return sources[:min(len(sources), maxSources)]
}
