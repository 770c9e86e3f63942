package timeline

import (
	"fmt"
	"math"
	"time"

	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/wording"
	"github.com/leasekeeper/lkactor/lockactor/lease"
)

// Chart is all that a timeline shows. The page reads it as JSON. Lanes, clients, bars and events refer to each other by
// their indexes.
type Chart struct {
	Title string `json:"title"`
	About string `json:"about"` // how much there is, and from when to when

	// From is where the chart begins and Last where the log ends, or the part of it that was asked for. To is later if
	// leases go on.
	From lease.Instant `json:"from"`
	Last lease.Instant `json:"last"`
	To   lease.Instant `json:"to"`
	// Times are the times of day that a live log tells; empty for a plain log.
	Times []Time `json:"times,omitempty"`

	Lanes   []string `json:"lanes"` // the locks as they are shown, ascending by name (O10)
	Clients []Client `json:"clients"`
	Bars    []*Bar   `json:"bars"`   // in the order in which they began
	Events  []*Event `json:"events"` // in the order in which they were told

	clock *wording.Clock
}

// Time says what time of day it was at an instant, in milliseconds since 1970.
type Time struct {
	At   lease.Instant `json:"at"`
	Unix float64       `json:"unix"`
}

// Client is a client with the colour of its bars, in light and in dark surroundings.
type Client struct {
	Name  string `json:"name"`
	Light string `json:"light"`
	Dark  string `json:"dark"`
}

// Bar is a lease, or the wait for one.
type Bar struct {
	Lane   int           `json:"lane"`
	Client int           `json:"client"`
	Row    int           `json:"row"` // from 0, among the leases or the waits of the lane
	Wait   bool          `json:"wait"`
	Shared bool          `json:"shared"`
	Open   bool          `json:"open"`         // it had not ended when the log did
	Token  lease.Token   `json:"token,string"` // zero of a wait
	From   lease.Instant `json:"from"`
	To     lease.Instant `json:"to"`     // of an open lease its expires_at
	Events []int         `json:"events"` // what is told of it

	lock, client string
	events       []*Event
}

// Event is something that happened, in words.
type Event struct {
	At      lease.Instant `json:"at"`
	When    string        `json:"when"` // the instant and the operation: "30 · #5"
	Lane    int           `json:"lane"`
	Client  int           `json:"client"` // -1 if there is none
	Bar     int           `json:"bar"`    // that its sign is on, -1 if it is on the lane
	Sign    Sign          `json:"sign"`
	Trouble bool          `json:"trouble,omitzero"`
	Text    string        `json:"text"`
	Label   string        `json:"label,omitzero"` // the same in a few words, for a picture
	Cycle   []string      `json:"cycle,omitzero"` // of a deadlock: who waits for whom
	Lanes   []int         `json:"lanes,omitzero"` // of a deadlock: the locks on the cycle

	number       int // among all events of the log
	lock, client string
	locks        []string
}

// Colours of clients go round the circle of hues in steps of the golden ratio, so that those that follow each other differ,
// however many there are. Red is left out: it is for trouble.
func colours(client int) (light, dark string) {
	const first, goldenStep, redUntil, redFrom = 200.0, 0.6180339887498949, 25.0, 335.0
	_, turn := math.Modf((first-redUntil)/(redFrom-redUntil) + float64(client)*goldenStep)
	hue := int(redUntil + turn*(redFrom-redUntil))
	return fmt.Sprintf("hsl(%d, 62%%, 76%%)", hue), fmt.Sprintf("hsl(%d, 42%%, 34%%)", hue)
}

// unix gives a time in milliseconds, with fractions.
func unix(t time.Time) float64 {
	return float64(t.Unix())*1e3 + float64(t.Nanosecond())/1e6
}
