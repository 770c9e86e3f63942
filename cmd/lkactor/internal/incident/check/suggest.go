package check

import (
	"slices"
)

// sampleSize is the number of events that a suggestion is based on.
const sampleSize = 1000

// grantPhrase matches phrases that may report a grant, such as "grabbed the lock".
var grantPhrase = lazy(`(?i)\b(has|holds|takes|took|[a-z]+ed) (the |a )?(lock|lease|mutex)\b`)

// suggest proposes a mapping for the grants, lock names or owners that the parser did not detect.
// It returns nil if there is no clear choice. It never proposes a mapping that recognizes releases
// or splits a lock, because either can hide a fault.
func (p *parser) suggest() *Suggestion {
	sample := slices.DeleteFunc(slices.Clone(p.events[:min(len(p.events), sampleSize)]),
		func(e *event) bool { return !lockVerbs[e.kind] })
	first := slices.IndexFunc(sample, func(e *event) bool { return e.kind == granted })
	if first < 0 {
		if f := p.report.groups[group{false, Unrecognized, " "}]; f != nil {
			for _, line := range slices.Concat(f.Lines, f.Repeats) {
				if phrase := grantPhrase.get().FindString(line.Text); phrase != "" {
					return &Suggestion{line, append(slices.Clone(p.opts.Mapping.specs), "granted=~"+phrase)}
				}
			}
		}
		return nil
	}

	// A field with a single value may name the lock. A field that varies may name the owner,
	// provided that each of its values first appears in a grant.
	grant := sample[first]
	var locks, owners []string
	for _, f := range grant.details {
		grants, paired := make(map[string]bool), f.path != ""
		for _, e := range sample[first:] {
			value := e.detail(f.path)
			grants[value] = grants[value] || e.kind == granted
			paired = paired && value != "" && grants[value]
		}
		if paired && len(grants) == 1 {
			locks = append(locks, "lock="+f.path)
		} else if paired {
			owners = append(owners, "owner="+f.path)
		}
	}
	var specs []string
	if len(locks) == 1 && grant.lock == unnamed {
		specs = locks
	}
	if len(owners) == 1 && grant.guessed && !p.report.contended {
		specs = append(specs, owners...)
	}
	if specs == nil {
		return nil
	}
	return &Suggestion{grant.Line, slices.Concat(p.opts.Mapping.specs, specs)}
}
