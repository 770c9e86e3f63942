// Package story traces what happened in a log, and why: which expiry caused a grant, which write
// made another one stale, which cycle caused an abort.
//
// [Story] runs a plain log and [History] runs a history file. Both take their events from the
// state machine, so no rule is implemented twice, and add context from earlier events ([State]).
// Rendering the events is left to the caller.
package story
