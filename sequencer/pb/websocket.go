package pb

// WebSocketPath is where a busy client may open a WebSocket, as a shortcut for the requests of
// sessions. Each binary message from the client is a [Request] of at most MaxWebSocketRequest bytes,
// and the server answers it with a [Response] before it takes the next. Either side may close the
// socket at any time, and the client then repeats its request as an ordinary call.
//
// Unstable: only the Go client uses it, and any release may change it.
const (
	WebSocketPath       = "/lkactor.v1.LockService/WebSocket"
	MaxWebSocketRequest = 4 << 10
)
