package pb

import "fmt"

// Errorf returns an Error with the given reason and a formatted message.
func Errorf(reason Reason, format string, args ...any) *Error {
	return &Error{Reason: reason, Message: fmt.Sprintf(format, args...)}
}

// Error returns the message. Programs should test the Reason instead.
func (e *Error) Error() string { return e.GetMessage() }

// Response returns a Response whose result is e.
func (e *Error) Response() *Response { return &Response{Result: &Response_Error{Error: e}} }
