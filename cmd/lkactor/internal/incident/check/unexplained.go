package check

import (
	"cmp"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
)

// A rule matches only part of a line, and the rest can change its meaning, as in "lock is held,
// taking over". The checks in this file therefore report a doubt unless all the remaining words are
// explained.

var (
	// neutralWords do not change the meaning of any event.
	neutralWords = wordSet("lock lease mutex semaphore leader leadership flock lockfile a an the for on of " +
		"is was has been successfully named name key id resource file distributed exclusive shared advisory ok")
	// harmlessWords lists further words by event. No combination of them may mean that a job
	// proceeds without the lock, or that a release has not happened yet.
	harmlessWords = map[eventKind]wordSet{
		granted:  wordSet(durationWords + "at most will be by to until expires ttl token attempt attempts"),
		renewed:  wordSet(durationWords + "by to until expires ttl token"),
		released: wordSet(durationWords + "by token task job finished done completed closed open"),
		wrote:    wordSet("by to with token"),
		refused:  waitingWords, queued: waitingWords, followUp: waitingWords,
	}
	waitingWords = wordSet(durationWords + "it s by another other already still again later will retry " +
		"retrying attempt attempts sleeping exiting aborting failed timeout conflict collision")
)

const durationWords = "after in with and held took waited second seconds sec ms "

// unknownWords returns the words in text that are not neutral. Numbers and paths have no words.
func unknownWords(text string) (words []string) {
	for _, t := range strings.Fields(text) {
		if !strings.ContainsAny(t, "/0123456789") {
			for _, word := range camelCase.get().FindAllString(t, -1) {
				if word = strings.ToLower(word); !neutralWords.has(word) && !ownerLabels.has(word) && !levels.has(word) {
					words = append(words, word)
				}
			}
		}
	}
	return words
}

// checkUnexplainedWords reports a doubt for each event that has an unexplained word. A word is
// explained if
//
//   - it is part of the mapping, or of the name of a lock or an owner;
//   - a grant has it outside its message, as with the name of a program; or
//   - two owners use it in a grant, in a mapped event, or in the header of a release or renewal.
func (a *analysis) checkUnexplainedWords() {
	known := make(map[string]bool)
	learn := func(words []string) {
		for _, word := range words {
			known[word] = true
		}
	}
	learn(camelCase.get().FindAllString(strings.ToLower(strings.Join(a.opts.Mapping.specs, " ")), -1))
	firstUser := make(map[string]string)
	for _, e := range a.events {
		if e.kind == granted {
			learn(slices.Concat(e.context, unknownWords(e.lock+" "+e.owner)))
		} else if !e.guessed {
			learn(unknownWords(e.owner))
		}
		var routine []string
		if e.kind == granted || a.opts.Mapping.has(string(e.kind)) {
			routine = slices.Concat(e.words, e.context)
		} else if lockVerbs[e.kind] {
			routine = e.context
		}
		for _, word := range routine {
			key := string(e.kind) + " " + word
			firstUser[key] = cmp.Or(firstUser[key], e.File+e.owner)
			known[key] = known[key] || firstUser[key] != e.File+e.owner
		}
	}
	for _, e := range a.events {
		e.words = slices.DeleteFunc(slices.Concat(e.words, e.context), func(word string) bool {
			return harmlessWords[e.kind].has(word) || known[word] || known[string(e.kind)+" "+word]
		})
		e.uncertain = e.kind == granted && (len(e.words) > 0 || e.reason != "")
		if len(e.words) > 0 && e.reason == "" && e.kind != followUp && e.kind != deadlocked {
			a.report.doubt(Suspicious, "", fmt.Sprintf("This line was read as %q, but that does not explain %q. If "+
				"it is right, include those words in --map EVENT=~REGEXP.", e.kind, strings.Join(e.words, " ")), e.Line)
		}
	}
}

// checkFollowUp reports a doubt for an unexplained line right after a refusal, unless the holder
// wrote it.
func (a *analysis) checkFollowUp(e *event) {
	if l := a.locks[e.lock]; l != nil && l.latest != nil {
		for _, name := range strings.Fields(l.latest.start.owner + " " + l.latest.start.writer) {
			// The holder's name must be in the same column as in the grant, allowing for log levels
			// of different widths.
			i := strings.Index(e.Text, name)
			if shift := i - strings.Index(l.latest.start.Text, name); i >= 0 && max(shift, -shift) <= 3 &&
				!strings.Contains(e.refusal.Text[:min(len(e.refusal.Text), i+len(name)+3)], name) {
				return
			}
		}
	}
	if len(e.words) > 0 {
		a.report.doubt(Suspicious, "", "A job that was refused the lock may have carried on without it. "+
			"If this line is unrelated, dismiss it with --map 'ignore=~REGEXP'.", e.refusal.Line, e.Line)
	}
}

// checkNames reports a doubt if two names may refer to one lock, because their leases were not
// compared with each other.
func (a *analysis) checkNames() {
	names := slices.Sorted(maps.Keys(a.granted))
	byLower := make(map[string]string)
	for _, name := range names {
		byLower[strings.ToLower(name)] = name
	}
	for _, name := range names {
		lower := strings.ToLower(name)
		first, rest, _ := strings.Cut(lower, " ")
		for _, variant := range []string{lower, first, rest, path.Base(lower), ""} {
			if other, ok := byLower[variant]; ok && other != name && !a.opts.Mapping.has("lock") {
				a.report.doubt(Suspicious, "", fmt.Sprintf("%q and %q may be one lock. See --map lock=SOURCE.", other, name))
			}
		}
	}
}
