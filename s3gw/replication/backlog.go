package replication

// Backlog is what waits to be sent to a standby or a destination. Fields are only ever added.
type Backlog struct {
	// Changes counts the versions that were written, changed or deleted. Bytes is their content that is left.
	Changes int64 `json:"changes"`
	Bytes   int64 `json:"bytes"`
	// Estimated says that not all of them were counted.
	Estimated bool `json:"estimated,omitempty"`
	// BytesPerSecond is the average of the last 30 seconds. SecondsLeft is 0 if it is unknown.
	BytesPerSecond int64 `json:"bytes_per_second"`
	SecondsLeft    int64 `json:"seconds_left,omitempty"`
	// Stalled names a transfer that has not advanced for StalledSeconds.
	Stalled        string `json:"stalled,omitempty"`
	StalledSeconds int64  `json:"stalled_seconds,omitempty"`
}
