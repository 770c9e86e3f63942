package lease

// A Code is the reason why a plain operation failed (O). It implements error, so callers can match
// it with errors.Is. Zero means no failure.
type Code uint8

// The codes, with the rules that produce them.
const (
	InvalidArguments Code = iota + 1 // O1, O3, O5, O6, O9, R3
	UnknownOperation                 // O2
	InvalidTTL                       // O7
	ClientBusy                       // C1
	NotHolder                        // L3, L5
	StaleToken                       // F1
)

var failureTexts = [...]string{
	InvalidArguments: "invalid arguments",
	UnknownOperation: "unknown operation",
	InvalidTTL:       "invalid ttl",
	ClientBusy:       "client busy",
	NotHolder:        "not holder",
	StaleToken:       "stale token",
}

// Error returns the text that follows "error: " in a result.
func (c Code) Error() string { return failureTexts[c] }
