package hooks

// CheckFileLimit is a func([]actors.Quota) error. Package server sets it.
var CheckFileLimit any
