package check

import (
	"cmp"
	"regexp"
	"slices"
	"strings"
	"sync"
	"unicode"
)

// This file guesses the meaning of a message in an unknown format. For example:
//
//	web-1 | INFO [pool-3] c.e.Jobs: Successfully acquired lock for export-17 after 3 ms
//	\____________________________/ \__________/ \______/ \______/ \_______/
//	   header: names the owner       skipped      rule    skipped   lock

// Parts of the rules.
const (
	failedTo  = `(?:(?:failed|unable|refused) to|(?:could|can|did) ?n[o']t|can't|error|failure|timeout|timed out)`
	thenFails = `(?: \S+){0,4}? (?:fail|failed|failure|false|refused|denied|rejected|stale|conflict|busy|timed out)`
	thenWorks = `(?: \S+){0,4}? (?:ok|success|succeeded|successful|true)`
	wasNot    = `(?:not|never)(?: be| been| yet)*`
)

// rules classify a message. The leftmost match wins, and the earlier rule if there is a tie. They
// match lower-case words, in which each name has been replaced by "_".
var rules = []struct {
	kind    eventKind
	pattern string
}{
	{unrecognized, failedTo + `(?: while)? (?:releas|unlock)\w*|(?:release|unlock)\w*` + thenFails +
		`|` + wasNot + ` (?:released|unlocked)|be(?:ing)? (?:acquired|granted|released|unlocked)` +
		`|skipping(?: the)? (?:lock|lease)\w*|(?:write|put)` + thenFails},
	{lost, failedTo + `(?: while)? (?:renew|extend|refresh)\w*|(?:renew|extend|extension)\w*` + thenFails +
		`|` + wasNot + ` (?:renewed|extended)|lost|expired|revoked|no longer (?:the )?leader`},
	{queued, wasNot + ` acquired(?: \S+){0,3} waiting|(?:still )?waiting|waits|queued|blocked|acquiring` +
		`|request(?:ing|ed)|(?:attempting|trying|about|going) to (?:acquire|obtain|get|take|lock)`},
	{refused, failedTo + `(?: on| while)? (?:acquir|obtain|get|tak|lock|wait|grant)\w*` +
		`|(?:acquir|acquisition|obtain|grant)\w*(?: lock| lease| _| ;)* ` +
		`(?:fail\w*|false|timed out|timeout exceeded)` +
		`|acquire` + thenFails + `|` + wasNot + ` (?:acquired|obtained|granted|available|executing|expired)` +
		`|(?:already|is|it's|still|currently) (?:held|locked|taken|acquired)|held by|wait timeout` +
		`|refused|denied|rejected|busy|giving up|skipp(?:ing|ed)(?: this)?(?: run| execution)?`},
	{renewed, `renewed|extended|refreshed|(?:renew|renewal|extend|refresh|heartbeat)` + thenWorks},
	{released, `released|unlocked|freed|stopped leading|(?:release|unlock)` + thenWorks},
	{releasing, `releasing|unlocking|(?:attempting|trying|about) to (?:release|unlock)` +
		`|task finished lock _ will be released at`},
	{granted, `acquired|obtained|granted|locked|got(?: the| a)?(?: \S+)? (?:lock|lease)` +
		`|(?:became|is now)(?: the)? leader|started leading|(?:acquire|acquisition)` + thenWorks},
	{used, `renewing|extending|refreshing`},
	{wrote, `wrote|(?:write|put)(?:` + thenWorks + `| accepted)`},
}

// rulePattern has one group for each rule.
var rulePattern = sync.OnceValue(func() *regexp.Regexp {
	var groups []string
	for _, rule := range rules {
		groups = append(groups, "("+rule.pattern+")")
	}
	return regexp.MustCompile(`\b(?:` + strings.Join(groups, "|") + `)\b`)
})

// A ruleCache remembers the matches of rulePattern. Most messages are identical once names are
// removed.
type ruleCache map[string][][]int

const maxCachedRules = 10_000

// operationKind classifies a field such as op=acquire, which has no tense.
func operationKind(word string) eventKind {
	switch word {
	case "acquire", "grant", "lock":
		return granted
	case "release", "unlock":
		return released
	case "renew", "extend":
		return renewed
	case "expire":
		return lost
	case "write":
		return wrote
	}
	return ""
}

var (
	nouns = wordSet("lock lease mutex semaphore leader leadership leading flock lockfile locked unlocked")
	// fillers may stand between a verb and the name of the lock.
	fillers = wordSet("a the for on of is was has been not be will now successfully named name key id " +
		"resource file distributed exclusive shared read write advisory at most held true")
	// terminators end the part of a message that can name the lock.
	terminators = wordSet("after in with until by to from and but as because ttl token expires ; - " +
		"pid thread owner worker client session ok failed")
	ownerLabels = wordSet("pid process thread owner worker client session node host instance")
	levels      = wordSet("trace debug info notice warn warning error fatal critical log fine finer finest " +
		"dbg inf wrn err d i w e")

	camelCase      = lazy(`\p{Lu}?\p{Ll}+|\p{Lu}+|\p{Lo}+`)
	quantity       = lazy(`^[+-]?(\d+\.\d+|[\d.]+(ns|[uµm]?s|sec|m|h))$`)
	sourceLocation = lazy(`^[\w./$-]+\.[a-z]{1,5}:\d+$|` + // job.py:17
		`^[a-zA-Z]\w*([.:]+[a-zA-Z_$]+\d?[a-zA-Z]*)+(:\d+)?$`) // com.example.Job
	objectID     = lazy(`^\d{12,}$`)
	levelPrefix  = lazy(`^(DEBUG|INFO|WARNING|ERROR)\b`)            // as in Celery's INFO/Worker-1
	pythonPrefix = lazy(`[ :](DEBUG|INFO|WARNING|ERROR):([\w.]+:)`) // no space before the message
	brackets     = strings.NewReplacer("[", ":", "]", "")
)

// A lexeme is a run of non-space characters in a message.
type lexeme struct {
	raw  string
	text string // without the surrounding punctuation
	word string // text in lower case, or "_" if the lexeme is a name and not a word
}

func (t lexeme) isName() bool { return t.word == "_" }

func (t lexeme) isQuoted() bool {
	raw := strings.TrimRight(t.raw, ".,:;")
	return len(raw) > 2 && strings.ContainsRune("'\"`", rune(raw[0])) && raw[len(raw)-1] == raw[0]
}

func lex(prose string) (lexemes []lexeme) {
	for raw := range strings.FieldsSeq(prose) {
		t := lexeme{raw: raw, text: strings.Trim(raw, "'\"`.,:;!?()[]{}<>|*-=")}
		t.word = cmp.Or(strings.ToLower(t.text), ";")
		notLetter := func(r rune) bool { return !unicode.IsLetter(r) && r != '\'' }
		if t.isQuoted() || strings.ContainsFunc(t.text, notLetter) {
			t.word = "_"
		}
		lexemes = append(lexemes, t)
	}
	return lexemes
}

// A message is the analyzed prose of an entry.
type message struct {
	lexemes    []lexeme
	words      string    // the words of the lexemes, separated by spaces
	kind       eventKind // empty if no rule matches
	start      int       // the first lexeme after the header
	verb, rest int       // the lexemes that the rule matched are lexemes[verb:rest]
	hasNoun    bool
	prefix     []lexeme // the parts of an identifier that precede the event in it
	extra      []string // the words after the header that the rule does not explain
}

func (c ruleCache) parseMessage(prose string) message {
	prose = pythonPrefix.get().ReplaceAllString(prose, " $1 $2 ")
	m := c.classify(lex(strings.ReplaceAll(prose, "|", " | ")))
	if m.kind != "" {
		return m
	}
	// Try the words inside identifiers such as lock.acquired and LockReleased.
	for i, t := range m.lexemes {
		parts := camelCase.get().FindAllString(t.text, -1)
		if len(parts) < 2 || strings.ContainsAny(t.text, "/0123456789") || t.isQuoted() {
			continue
		}
		after := strings.Join(strings.Fields(m.words)[i+1:], " ")
		if split := c.classify(lex(strings.Join(parts, " ") + " " + after)); split.kind != "" {
			m.kind, m.hasNoun, m.words = split.kind, m.hasNoun || split.hasNoun, split.words
			m.extra, m.prefix = split.extra, split.lexemes[:split.start]
			m.start, m.verb, m.rest, m.lexemes[i].word = min(m.start, i), i, i+1, "lock"
			break
		}
	}
	return m
}

func (c ruleCache) classify(lexemes []lexeme) message {
	m := message{lexemes: lexemes, start: len(lexemes)}
	var words []string
	for i, t := range lexemes {
		words = append(words, t.word)
		isLogger := strings.HasSuffix(t.raw, ":") || strings.HasSuffix(t.raw, "]")
		if m.hasNoun = m.hasNoun || nouns.has(t.word); nouns.has(t.word) && !isLogger {
			m.start = min(m.start, i)
		}
	}
	m.words = strings.Join(words, " ")
	matches, cached := c[m.words]
	if !cached {
		if matches = rulePattern().FindAllStringSubmatchIndex(m.words, -1); len(c) < maxCachedRules {
			c[m.words] = matches
		}
	}
	for n, match := range matches {
		kind := rules[slices.IndexFunc(match[2:], func(i int) bool { return i >= 0 })/2].kind
		from, to := strings.Count(m.words[:match[0]], " "), strings.Count(m.words[:match[1]], " ")+1
		if n == 0 {
			m.kind, m.verb, m.rest, m.start = kind, from, to, min(m.start, from)
		} else if kind == granted || kind != m.kind && kind != queued && (kind != refused || lockVerbs[m.kind]) {
			m.extra = append(m.extra, words[from:to]...) // a second event
		}
		clear(words[from:to])
	}
	for i := m.start; i < len(lexemes); i++ {
		if words[i] != "" {
			m.extra = append(m.extra, unknownWords(lexemes[i].text)...)
		}
	}
	return m
}

// lock returns the name of the lock, or "". It errs on the side of including too many words. That
// may split one lock in two, which only causes doubts, whereas merging two locks would cause false
// positives.
func (m message) lock() string {
	lexemes := m.lexemes[m.start:]
	for i, t := range lexemes {
		if t.isQuoted() && (i == 0 || !terminators.has(lexemes[i-1].word)) {
			return t.text
		}
	}
	var name []string
	for i, t := range lexemes {
		inRule := m.start+i >= m.verb && m.start+i < m.rest && !t.isName()
		switch {
		case nouns.has(t.word):
		case inRule, fillers.has(t.word), quantity.get().MatchString(t.text), objectID.get().MatchString(t.text):
			if name != nil {
				return strings.Join(name, " ")
			}
		case terminators.has(t.word), strings.HasPrefix(t.raw, "(") && !t.isName():
			return strings.Join(name, " ")
		default:
			name = append(name, t.text)
		}
		endsClause := strings.ContainsAny(t.raw[len(t.raw)-1:], ",;.") && m.start+i+1 >= m.rest
		if endsClause || name != nil && (t.isName() || strings.HasSuffix(t.raw, ":")) {
			break
		}
	}
	return strings.Join(name, " ")
}

// agent returns the X of "acquired by X" or "granted to X", or "".
func (m message) agent() string {
	for i := max(m.rest, 1); i+1 < len(m.lexemes); i++ {
		if word := m.lexemes[i].word; word == "by" || word == "to" && m.lexemes[m.verb].word == "granted" {
			if ownerLabels.has(m.lexemes[i+1].word) && i+2 < len(m.lexemes) {
				return m.lexemes[i+1].text + " " + m.lexemes[i+2].text
			}
			return m.lexemes[i+1].text
		}
	}
	return ""
}

// identity returns the lexemes that may identify the writer of the message: those of the header,
// labeled values such as "pid 17", and object IDs such as those of Python's filelock.
func (m message) identity() (parts []string) {
	var trailing []string // words at the end of the header, which may start the sentence
	for _, t := range m.lexemes[:m.start] {
		text := strings.Trim(brackets.Replace(levelPrefix.get().ReplaceAllString(t.text, "")), ":/")
		isWord := !t.isName() && t.word != ";" && !strings.ContainsAny(t.raw, "[]:")
		isProcess := strings.HasSuffix(t.raw, "]:") && t.raw[0] != '[' // as in syslog's backup.sh[17]:
		isLogger := !isProcess && sourceLocation.get().MatchString(text) || !t.isName() && strings.Contains(t.word, "lock")
		switch {
		case isWord && !levels.has(t.word) && !isLogger:
			trailing = append(trailing, text)
			continue
		case text == "", levels.has(t.word), nouns.has(t.word), quantity.get().MatchString(text), isLogger:
			parts = append(parts, trailing...)
		default:
			parts = append(append(parts, trailing...), text)
		}
		trailing = nil
	}
	// A single word before the verb is its subject, as in "alice acquired the lock".
	trailing = slices.DeleteFunc(trailing, func(word string) bool { return fillers.has(strings.ToLower(word)) })
	if len(trailing) == 1 && !strings.HasSuffix(m.lexemes[m.start-1].raw, ",") {
		parts = append(parts, trailing...)
	}
	for i := m.start + 1; i < len(m.lexemes); i++ {
		t, label := m.lexemes[i], m.lexemes[i-1].word
		if t.isName() && ownerLabels.has(label) || label == "lock" && objectID.get().MatchString(t.text) {
			parts = append(parts, t.text)
		}
	}
	return parts
}
