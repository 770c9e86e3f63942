// Package incident implements "lkactor check" and "lkactor explain". Package check compares
// results with the rules, and packages trace, timeline and critical describe what happened. Package
// replay has the third command for incidents, "lkactor replay".
package incident
