package alert

import "time"

// Status is what the commands print. It has no secret. Fields are only ever added.
type Status struct {
	// Member is the placement member that has responded.
	Member string `json:"member"`
	// Settings lacks the password, the URLs and the certificates.
	Settings     Settings      `json:"settings"`
	Destinations []Destination `json:"destinations"`
	// Problems need a person now, and are not muted.
	Problems []Problem `json:"problems"`
	Mutes    []Mute    `json:"mutes"`
	// Failures are the causes of ALERT_FAILED that belong to no destination.
	Failures []Failure `json:"failures,omitempty"`
}

// Failure is a fault in how the settings are stored.
type Failure struct {
	Subject string `json:"subject"`
	Error   string `json:"error"`
	// Next is the remedy, unless Error has that.
	Next string `json:"next,omitempty"`
}

// Destination is a recipient of mail, a webhook or the ping.
type Destination struct {
	Name string `json:"name"`
	// LastMessage is when it last accepted an alert. Tests and pings do not count.
	LastMessage time.Time `json:"last_message,omitzero"`
	// Error says why the last delivery failed.
	Error string `json:"error,omitempty"`
}

// Problem names a health code and its subject, which may be empty.
type Problem struct {
	Code    string `json:"code"`
	Subject string `json:"subject"`
}

// String returns the code and the subject.
func (p Problem) String() string {
	if p.Subject == "" {
		return p.Code
	}
	return p.Code + " " + p.Subject
}

// Mute silences a problem until it gets worse.
type Mute struct {
	Problem
	// Until is zero for a mute that ends when the problem is resolved.
	Until time.Time `json:"until,omitzero"`
}
