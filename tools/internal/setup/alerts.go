package setup

import (
	"context"
	"os"

	"ashlar/placement/alert"
	"ashlar/placement/client"
	"ashlar/tools/internal/cluster/alerts"
)

// checkAlerts rejects incomplete settings for a new cluster before anything is changed.
func (r *Installer) checkAlerts() error {
	if _, err := (alert.Settings{}).With(r.Options.Alerts); err != nil && r.Record == nil && r.Options.Join == "" {
		return invalid("the --alert- flags: %w", err)
	}
	return nil
}

// setAlerts applies and tests the settings of this run. Without any, it points out that alerts are off.
func (r *Installer) setAlerts(ctx context.Context) error {
	return r.WithQuorum(func(c *client.Client) error {
		if len(r.Options.Alerts) == 0 {
			st, err := c.AlertStatus(ctx)
			r.result.alertsOff = err == nil && len(st.Destinations) == 0 // an older quorum does not know the call
			return nil
		}
		st, err := c.SetAlerts(ctx, r.Options.Alerts, false)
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

// alertsMarker, in the state directory, says that the settings of alerts came from the environment.
const alertsMarker = "alerts-from-environment"

// ApplyAlerts leaves the settings to `ashlar alert set`, unless the environment has some, or had at the last start.
func (r *Installer) ApplyAlerts(ctx context.Context, settings alert.Settings) error {
	marker := r.StatePath(alertsMarker)
	if len(settings) == 0 && !Exists(marker) {
		return nil
	}
	err := r.WithQuorum(func(c *client.Client) error {
		_, err := c.SetAlerts(ctx, settings, true)
		return err
	})
	switch {
	case err != nil:
		return err
	case len(settings) == 0:
		r.Say("Alerts are off, because the variables ASHLAR_ALERT_* were removed.")
		return os.Remove(marker)
	}
	return create(marker, nil, 0o600)
}
