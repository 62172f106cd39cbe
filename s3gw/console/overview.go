package console

import (
	"net/http"
	"regexp"

	"ashlar/placement/health"
)

// overview is what `ashlar status` prints.
type overview struct{ health.Status }

func (c *Console) overview(r *http.Request) (any, error) {
	st, err := c.Cluster.Status(r.Context())
	return overview{st}, err
}

// Grade is the severity of the health status: good, fair or bad.
func (o overview) Grade() string {
	switch o.Verdict {
	case health.Healthy, health.Repairing:
		return "good"
	case health.IsNearFull, health.Degraded:
		return "fair"
	}
	return "bad"
}

// Known reports whether the usage and the numbers of online disks and hosts are current.
func (o overview) Known() bool { return o.AsOf == "" }

// UsedPercent is the share of the usable capacity that is in use.
func (o overview) UsedPercent() uint64 {
	return share(o.Capacity.StoredBytes, o.Capacity.UsableBytes)
}

// MovedPercent is the progress of the pieces that are moving to other disks.
func (o overview) MovedPercent() uint64 {
	return share(o.Moves.BytesDone, o.Moves.BytesDone+o.Moves.BytesLeft)
}

// share returns a part of a total in percent, 100 at most.
func share(part, all uint64) uint64 {
	if all == 0 {
		return 0
	}
	return min(uint64(float64(part)/float64(all)*100), 100)
}

// commandLine finds the command in the next step of a health code.
var commandLine = regexp.MustCompile("(?:^|: |`)((?:ashlar|systemctl|journalctl|smartctl|chronyc) [^,;`]*?)(?: on |[,;`]|$)")

// next is the next step of a health code: a command, and the text around it.
type next struct{ Before, Command, After string }

func splitNext(text string) next {
	at := commandLine.FindStringSubmatchIndex(text)
	if at == nil {
		return next{Before: text}
	}
	return next{text[:at[2]], text[at[2]:at[3]], text[at[3]:]}
}
