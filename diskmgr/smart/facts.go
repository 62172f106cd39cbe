package smart

import (
	"fmt"
	"strings"
	"time"
)

// Unknown is a number that the disk does not report.
const Unknown = -1

// Facts are what a disk said of itself.
type Facts struct {
	Version  int       `json:"version"`
	Serial   string    `json:"serial"`
	Model    string    `json:"model"`
	Protocol string    `json:"protocol"` // ATA, SCSI or NVMe
	Taken    time.Time `json:"taken"`
	// Repeated is when RepeatWarnings last stored these facts again, for lack of newer ones.
	Repeated time.Time `json:"repeated,omitzero"`
	// Failing is the disk's own verdict: it expects to fail, and Verdict says in
	// what words.
	Failing bool   `json:"failing"`
	Verdict string `json:"verdict,omitempty"`
	// Warning is what the disk reports without predicting its failure, such as heat.
	Warning string `json:"warning,omitempty"`
	// SelfTestFailed says that a self-test has failed, and no extended one has passed since.
	SelfTestFailed bool `json:"self_test_failed,omitempty"`
	// Sectors that were replaced by spare ones, that wait to be, and that could
	// not be read or written: the disk's own counts, or Unknown.
	Reallocated   int64 `json:"reallocated"`
	Pending       int64 `json:"pending"`
	Uncorrectable int64 `json:"uncorrectable"`
	// Stable says which counts have stopped growing, and so are no concern. Track sets it.
	Stable struct {
		Reallocated   bool `json:"reallocated"`
		Pending       bool `json:"pending"`
		Uncorrectable bool `json:"uncorrectable"`
	} `json:"stable,omitzero"`
	// LinkCRC counts transfers damaged between disk and host: a cable, not a disk.
	LinkCRC int64 `json:"link_crc"`
	// Wear is the percentage of the life for writes that is used up; it may
	// exceed 100. Temperature is in degrees Celsius.
	Wear        int64 `json:"wear_percent"`
	Temperature int64 `json:"temperature"`

	reading *reading // set by Parse, and not stored
}

// Limits beyond which a number alone is worth a person's time.
const (
	wearMax        = 95
	temperatureMax = 70
	reallocatedMax = 100
)

// Concerns says what of the facts wants action, the gravest first; nothing if all
// is well.
func (f *Facts) Concerns() []string {
	var all []string
	add := func(holds bool, format string, args ...any) {
		if holds {
			all = append(all, fmt.Sprintf(format, args...))
		}
	}
	verdict := f.Verdict
	if verdict == "" {
		verdict = "its self-assessment fails"
	}
	add(f.Failing, "it expects to fail: %s", verdict)
	add(f.SelfTestFailed, "it has failed a self-test")
	add(f.Warning != "", "it reports a warning: %s", f.Warning)
	add(f.Pending > 0 && !f.Stable.Pending, "%d sectors cannot be read and wait to be replaced", f.Pending)
	add(f.Uncorrectable > 0 && !f.Stable.Uncorrectable, "%d errors were beyond repair", f.Uncorrectable)
	add(f.Reallocated > reallocatedMax && !f.Stable.Reallocated, "%d sectors were replaced", f.Reallocated)
	add(f.Wear >= wearMax, "%d %% of its life for writes is used up", f.Wear)
	add(f.Temperature >= temperatureMax, "it has %d °C", f.Temperature)
	add(len(all) > 0 && f.outdated(), "it was last read on %s", f.Taken.Format(time.DateOnly))
	return all
}

func (f *Facts) outdated() bool { return f.Repeated.Sub(f.Taken) > MaxAge }

// Summary is the six numbers in a line, for lists; a number that is not reported
// is left out.
func (f *Facts) Summary() string {
	var parts []string
	if f.SelfTestFailed {
		parts = append(parts, "self-test failed")
	}
	for _, n := range []struct {
		value int64
		unit  string
	}{
		{f.Reallocated, "reallocated"}, {f.Pending, "pending"}, {f.Uncorrectable, "uncorrectable"}, {f.LinkCRC, "link CRC"},
		{f.Wear, "% worn"}, {f.Temperature, "°C"},
	} {
		if n.value != Unknown {
			parts = append(parts, fmt.Sprintf("%d %s", n.value, n.unit))
		}
	}
	if f.outdated() {
		parts = append(parts, "last read on "+f.Taken.Format(time.DateOnly))
	}
	text := strings.Join(parts, ", ")
	if f.Failing {
		text = strings.TrimSuffix("FAILING, "+text, ", ")
	}
	return text
}
