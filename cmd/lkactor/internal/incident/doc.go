// Package incident implements "lkactor check" and "lkactor explain". Package check finds the faults
// in a log, and packages trace and timeline describe what happened.
package incident
