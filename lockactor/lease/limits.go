package lease

const (
	// MaxMagnitude bounds the absolute value of a timestamp, token, count or step (O9). An expiry
	// may exceed it by one TTL, which still fits in 64 bits.
	MaxMagnitude = 1 << 62

	// MaxTokenFloor is the highest token floor that an operator can set (E4). It leaves 2^61 valid
	// tokens, which a counter cannot use up in practice.
	MaxTokenFloor = MaxMagnitude / 2

	// MinTTLSeconds and MaxTTLSeconds are the inclusive bounds of a TTL in a plain log (O7).
	MinTTLSeconds = 1
	MaxTTLSeconds = 86_400

	// MaxRepeatCount is the maximum number of runs of one repeat (R).
	MaxRepeatCount = 100_000

	// MaxPlaceholderDigits is the maximum length of a number in a placeholder, including leading
	// zeros (R3).
	MaxPlaceholderDigits = 18
)
