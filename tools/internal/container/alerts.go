package container

import (
	"context"
	"strings"
	"time"

	"ashlar"
	"ashlar/placement/alert"
	"ashlar/tools/internal/cli/ui"
)

// readAlerts returns the settings of the variables ASHLAR_ALERT_*.
func readAlerts(getenv func(string) string) (alert.Settings, error) {
	given := alert.Settings{}
	for _, key := range alert.Keys() {
		value, err := valueOrFile(getenv, "ASHLAR_ALERT_"+strings.ToUpper(strings.ReplaceAll(key, "-", "_")))
		if err != nil {
			return nil, err
		}
		given[key] = strings.TrimSpace(value) // a Secret often ends with a line break
	}
	if d, err := ui.ParseDuration(given[alert.Delay]); err == nil && d > 0 { // With explains any other
		given[alert.Delay] = d.String()
	}
	settings, err := alert.Settings{}.With(given)
	if err != nil {
		return nil, invalid("ASHLAR_ALERT_*: %w", err)
	}
	return settings, nil
}

// followAlerts applies the environment as soon as there is a quorum, whether or not S3 starts.
func (c *container) followAlerts(ctx context.Context) error {
	const quietTries = 6 // a quorum needs some seconds
	c.background.Go(func() {
		for n := 0; ctx.Err() == nil; n++ {
			err := c.ApplyAlerts(ctx, c.env.alerts)
			if err == nil {
				return
			}
			if n == quietTries {
				c.Say("The variables ASHLAR_ALERT_* are not applied yet: %v", err)
			}
			_ = ashlar.Backoff{Min: time.Second, Max: time.Minute}.Sleep(ctx, n) // the loop checks ctx
		}
	})
	return nil
}
