package s3

import (
	"ashlar/bench/internal/devices"
	"ashlar/bench/report"
)

// deviceCounts returns nil if the run counts no disks.
func (r *run) deviceCounts() (*report.Devices, error) {
	var counts report.Devices
	var err error
	switch {
	case r.Disks != "":
		counts, err = devices.Modelled(r.Disks).Counts()
	case len(r.Metrics) > 0:
		counts, err = devices.FromMetrics(r.Metrics)
	default:
		return nil, nil
	}
	return &counts, err
}

// onDisks applies steps to the modelled disks, if there are any.
func (r *run) onDisks(steps ...func(devices.Modelled) error) error {
	if r.Disks == "" {
		return nil
	}
	for _, step := range steps {
		if err := step(devices.Modelled(r.Disks)); err != nil {
			return err
		}
	}
	return nil
}

// cold reports whether a round reads each object once at most, so that no cache has it.
func (o *Options) cold() bool { return o.Disks != "" && o.reads() }
