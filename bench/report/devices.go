package report

import "fmt"

// Devices is what the disks of a server did, summed over all of them.
type Devices struct {
	Count        int     `json:"count"`
	Reads        float64 `json:"reads"`
	Writes       float64 `json:"writes"`
	Seeks        float64 `json:"seeks"`
	Flushes      float64 `json:"flushes"`
	BytesRead    float64 `json:"bytes_read"`
	BytesWritten float64 `json:"bytes_written"`
	// BusySeconds is known of modelled disks only.
	BusySeconds float64 `json:"busy_seconds,omitempty"`
}

// Since returns what was added to earlier totals.
func (d Devices) Since(before Devices) Devices {
	return Devices{
		Count: d.Count, Reads: d.Reads - before.Reads, Writes: d.Writes - before.Writes, Seeks: d.Seeks - before.Seeks,
		Flushes: d.Flushes - before.Flushes, BytesRead: d.BytesRead - before.BytesRead, BytesWritten: d.BytesWritten - before.BytesWritten,
		BusySeconds: d.BusySeconds - before.BusySeconds,
	}
}

// DeviceCost says what the operations of some rounds cost the disks; it is empty if they were not counted.
func DeviceCost(rounds ...*Round) string {
	var sum Devices
	var operations, bytes, diskSeconds float64
	for _, r := range rounds {
		if d := r.Devices; d != nil {
			sum.Reads, sum.Writes, sum.Seeks, sum.Flushes = sum.Reads+d.Reads, sum.Writes+d.Writes, sum.Seeks+d.Seeks, sum.Flushes+d.Flushes
			sum.BusySeconds += d.BusySeconds
			operations, bytes, diskSeconds = operations+r.Operations, bytes+r.Bytes, diskSeconds+r.Seconds*float64(d.Count)
		}
	}
	if operations == 0 {
		return ""
	}
	text := fmt.Sprintf("%.2f reads, %.2f writes, %.2f seeks, %.2f flushes per operation",
		sum.Reads/operations, sum.Writes/operations, sum.Seeks/operations, sum.Flushes/operations)
	if sum.BusySeconds > 0 {
		text += fmt.Sprintf("; modelled disks %.0f %% busy, %.1f MB per busy second", 100*sum.BusySeconds/diskSeconds, bytes/1e6/sum.BusySeconds)
	}
	return text
}
