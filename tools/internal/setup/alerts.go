package setup

import (
	"context"
	"os"
	"strings"
	"time"

	"ashlar"
	"ashlar/placement/alert"
	"ashlar/placement/client"
	"ashlar/tools/internal/cli/ui"
	"ashlar/tools/internal/cluster/alerts"
)

// checkAlerts rejects incomplete settings for a new cluster before anything is changed.
func (r *run) checkAlerts() error {
	if _, err := (alert.Settings{}).With(r.opt.Alerts); err != nil && r.record == nil && r.opt.Join == "" {
		return invalid("the --alert- flags: %w", err)
	}
	return nil
}

// setAlerts applies and tests the settings of this run. Without any, it points out that alerts are off.
func (r *run) setAlerts(ctx context.Context) error {
	return r.withQuorum(func(c *client.Client) error {
		if len(r.opt.Alerts) == 0 {
			st, err := c.AlertStatus(ctx)
			r.result.alertsOff = err == nil && len(st.Destinations) == 0 // an older quorum does not know the call
			return nil
		}
		st, err := c.SetAlerts(ctx, r.opt.Alerts, false)
		r.result.Changed, r.result.alertsOff = true, len(st.Destinations) == 0
		if err != nil || r.result.alertsOff {
			return err
		}
		tested, err := alerts.Test(ctx, c, false)
		for _, d := range tested.Deliveries {
			if d.Error == "" {
				r.note("Alerts: a test of the %s has succeeded.", d.Destination)
			} else {
				r.note("Alerts: a test of the %s has FAILED: %s. Correct it with `ashlar alert set`.", d.Destination, d.Error)
			}
		}
		return err
	})
}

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

// alertsMarker, in the state directory, says that the settings of alerts came from the environment.
const alertsMarker = "alerts-from-environment"

// followAlerts applies the environment as soon as there is a quorum, whether or not S3 starts.
func (c *container) followAlerts(ctx context.Context) error {
	const quietTries = 6 // a quorum needs some seconds
	c.background.Go(func() {
		for n := 0; ctx.Err() == nil; n++ {
			err := c.applyAlerts(ctx, c.env.alerts)
			if err == nil {
				return
			}
			if n == quietTries {
				c.say("The variables ASHLAR_ALERT_* are not applied yet: %v", err)
			}
			_ = ashlar.Backoff{Min: time.Second, Max: time.Minute}.Sleep(ctx, n) // the loop checks ctx
		}
	})
	return nil
}

// applyAlerts leaves the settings to `ashlar alert set`, unless the environment has some, or had at the last start.
func (r *run) applyAlerts(ctx context.Context, settings alert.Settings) error {
	marker := r.state(alertsMarker)
	if len(settings) == 0 && !exists(marker) {
		return nil
	}
	err := r.withQuorum(func(c *client.Client) error {
		_, err := c.SetAlerts(ctx, settings, true)
		return err
	})
	switch {
	case err != nil:
		return err
	case len(settings) == 0:
		r.say("Alerts are off, because the variables ASHLAR_ALERT_* were removed.")
		return os.Remove(marker)
	}
	return create(marker, nil, 0o600)
}
