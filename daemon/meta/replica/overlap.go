package replica

// A read cannot use a round to the quorum or the leader that began before it. Between nearby hosts it waits for the end
// of that round, and shares the next with many others. Between distant ones that would cost up to a second round trip,
// so rounds overlap. The response to one also confirms all earlier ones: their readers began before it did.

import "time"

const (
	// The hosts are distant if no round within distantAfter was quicker than quickRound. Busy hosts have some quick ones.
	quickRound   = 10 * time.Millisecond
	distantAfter = 2 * time.Second
	// burstRounds may begin at once. Further ones are spread over a round trip, so that about spreadRounds fit in it.
	burstRounds  = 4
	spreadRounds = 16
	roundsMax    = 32
)

// roundTimes is what a replica knows of its rounds. All times are those of Host.uptime.
type roundTimes struct {
	took    time.Duration // the last one
	quickAt time.Duration // when the last quick one ended
}

func (t *roundTimes) note(began, now time.Duration) {
	t.took = now - began
	if t.took < quickRound {
		t.quickAt = now
	}
}

// mayOverlap reports whether a round may begin beside those in progress, of which the newest began at last.
// No timer is set for a reader that the spread holds back: it waits for the replica's next event or tick, such as
// another read or the response to a round.
func (t *roundTimes) mayOverlap(inProgress int, last, now time.Duration) bool {
	distant := t.took >= quickRound && now-t.quickAt >= distantAfter
	return distant && inProgress < roundsMax && (inProgress < burstRounds || now-last >= t.took/spreadRounds)
}
