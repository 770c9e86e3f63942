package check

import (
	"cmp"
	"strconv"
	"strings"
	"sync"
	"time"
)

// A dateForm says how much of the date a timestamp includes. Different forms cannot be compared.
type dateForm int8

const (
	noTimestamp dateForm = iota
	noDate
	noYear
	fullDate
)

// A stamp is a parsed timestamp.
type stamp struct {
	time time.Time
	form dateForm
	zone string // "UTC" if the offset is known; otherwise the zone as written, which may be empty
}

const month = `(?:Jan|Feb|Mar|Apr|May|Jun|Jul|Aug|Sep|Oct|Nov|Dec)`

// timestampPattern matches an epoch time, or a time of day with an optional date and zone.
var timestampPattern = lazy(`\b(?P<epoch>(?:1[5-9]|2[01])\d{8}(?:\.\d+|(?:\d{3}){1,3})?)\b|` +
	`\b(?:(?:Mon|Tue|Wed|Thu|Fri|Sat|Sun),? +)?` +
	`(?:(?P<date>\d{1,4}[-/.]\d\d?[-/.]\d{1,4}|\d\d?[-/ ]` + month + `[-/ ]\d{4}|` +
	month + ` +\d\d?(?:,? \d{4})?|^\d{4}|^\d{6})(?:[T_:-]|,? +)|[IWEF](?P<klog>\d{4}) )?` +
	`(?P<clock>\d\d?:\d\d:\d\d(?:,\d{9}|,\d{6}|,\d{3}|\.\d+)?)(?P<half> [AP]M)?` +
	`(?P<zone>Z| ?[+-]\d\d(?::?\d\d)?\b| \(?(?:[A-Z]{1,3}T|UTC|MSK|WIB|WITA)\b(?:[+-][\d:]+)?\)?|` +
	` [A-Z][a-z]+/[A-Z][a-z_]+\b)?` +
	`(?P<year> 20\d\d\b\]?(?:[: ]|$))?`)

var dateLayouts = []string{
	"2006-1-2", "2006/1/2", "2006.1.2", "2.1.2006", "1/2/2006", "2/1/2006", "2-1-2006", "06/01/02",
	"2/Jan/2006", "2-Jan-2006", "2 Jan 2006", "Jan 2, 2006", "Jan 2 2006", "Jan 2", "0102", "060102", "",
}

// A timeParser parses the timestamps of one file, in the order of its lines.
type timeParser struct {
	layout   string         // chosen by the user; empty to detect it
	zone     *time.Location // nil unless chosen by the user
	previous time.Time      // supplies the date or year if a timestamp has none
}

func newTimeParser(opts Options) timeParser {
	strftime := strings.NewReplacer(
		"%Y", "2006", "%y", "06", "%m", "01", "%b", "Jan", "%d", "02", "%e", "_2", "%a", "Mon",
		"%H", "15", "%I", "03", "%M", "04", "%S", "05", "%p", "PM", "%z", "-0700", "%Z", "MST",
		"%F", "2006-01-02", "%T", "15:04:05", ".%f", "", ",%f", "")
	return timeParser{layout: strftime.Replace(opts.Layout), zone: opts.Zone}
}

// find returns the first timestamp in text.
func (p *timeParser) find(text string) stamp {
	if p.layout != "" {
		return p.findLayout(text)
	}
	match := timestampPattern.get().FindStringSubmatch(text)
	if match == nil {
		return stamp{}
	}
	part := func(name string) string { return match[timestampPattern.get().SubexpIndex(name)] }
	whole, fraction, _ := strings.Cut(part("epoch"), ".")
	if whole != "" {
		// The first ten digits are seconds in any unit, so padding to 19 digits yields nanoseconds.
		padded := whole + fraction + "000000000"
		nanos, _ := strconv.ParseInt(padded[:19], 10, 64)
		return stamp{time: time.Unix(0, nanos), form: fullDate, zone: "UTC"}
	}

	name := strings.Trim(part("zone"), " ()")
	zone := cmp.Or(p.zone, time.UTC)
	for _, layout := range []string{"Z07:00", "Z0700", "Z07", "UTC", "GMT"} {
		t, err := time.Parse(layout, name)
		if err != nil {
			continue
		}
		_, offset := t.Zone()
		zone = time.FixedZone("", offset)
		name = "UTC"
		break
	}

	clock := part("clock")
	clockLayout := "15:04:05"
	if part("half") != "" {
		clock += part("half")
		clockLayout = "3:04:05 PM"
	}
	dateFields := strings.Fields(part("date") + part("klog"))
	date := strings.Join(dateFields, " ")
	for _, layout := range dateLayouts {
		t, err := time.ParseInLocation(layout+" "+clockLayout, date+" "+clock, zone)
		if err != nil {
			continue
		}
		yearText := strings.Trim(part("year"), " ]:")
		year, err := strconv.Atoi(yearText)
		if err == nil && layout == "Jan 2" {
			t = t.AddDate(year, 0, 0)
			layout = "Jan 2 2006"
		}
		return p.complete(t, layout, name)
	}
	return stamp{}
}

// findLayout tries the user's layout on each run of words in text.
func (p *timeParser) findLayout(text string) stamp {
	words := strings.Fields(text)
	n := len(strings.Fields(p.layout))
	for i := 0; i+n <= len(words); i++ {
		run := strings.Trim(strings.Join(words[i:i+n], " "), `[]():,"`)
		t, err := time.ParseInLocation(p.layout, run, cmp.Or(p.zone, time.UTC))
		if err != nil {
			continue
		}
		hasOffset := strings.Contains(p.layout, "07")
		hasZoneName := strings.Contains(p.layout, "MST")
		name := ""
		if hasOffset {
			name = "UTC"
		} else if hasZoneName {
			name, _ = t.Zone()
		}
		return p.complete(t, p.layout, name)
	}
	return stamp{}
}

// complete adds the year or date that layout lacks. A long jump backwards means that the log has
// reached the next year or day.
func (p *timeParser) complete(t time.Time, layout, zone string) stamp {
	if p.zone != nil && (zone == "" || zone == t.In(p.zone).Format("MST")) {
		zone = "UTC"
	}
	hasYear := strings.Contains(layout, "06")
	if hasYear {
		return stamp{time: t, form: fullDate, zone: zone}
	}

	previous := cmp.Or(p.previous, time.Date(2000, 1, 1, 0, 0, 0, 0, t.Location())) // a leap year
	year, month, day := previous.Date()
	form := noDate
	hasDay := strings.Contains(layout, "2")
	if hasDay {
		form = noYear
		_, month, day = t.Date()
	}
	t = time.Date(year, month, day, t.Hour(), t.Minute(), t.Second(), t.Nanosecond(), t.Location())

	if previous.Sub(t) > maxSpan[form] {
		if form == noYear {
			t = t.AddDate(1, 0, 0)
		} else {
			t = t.AddDate(0, 0, 1)
		}
	}
	return stamp{time: t, form: form, zone: zone}
}

var durationUnits = sync.OnceValue(func() *strings.Replacer {
	return strings.NewReplacer(" ", "", "pt", "", "milliseconds", "ms", "millis", "ms",
		"seconds", "s", "second", "s", "secs", "s", "sec", "s", "minutes", "m", "minute", "m", "min", "m")
})

// parseDuration parses forms such as 30, 30s, "30 seconds" and PT30S. It returns 0 on failure.
func parseDuration(text string, unit time.Duration) time.Duration {
	if n, err := strconv.ParseFloat(text, 64); err == nil {
		return time.Duration(n * float64(unit))
	}
	normalized := durationUnits().Replace(strings.ToLower(text))
	d, _ := time.ParseDuration(normalized)
	return d
}
