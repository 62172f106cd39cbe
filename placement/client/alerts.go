package client

import (
	"context"
	"encoding/json"
	"time"

	"ashlar/placement/alert"
	"ashlar/placement/wire"
)

// SetAlerts changes settings of alerts. With replace, it removes all others. Asking again is safe.
// Errors: Invalid, Unavailable.
func (c *Client) SetAlerts(ctx context.Context, changes alert.Settings, replace bool) (alert.Status, error) {
	text, _ := json.Marshal(changes) // only strings
	return alertCommand(ctx, c, member.SetAlerts, &wire.SetAlertsRequest{Changes: text, Replace: replace})
}

// MuteAlert silences a problem until it gets worse. The mute also ends after d or, if that is zero, when the
// problem is resolved. It is Invalid unless exactly one problem matches, and Denied for a critical one.
func (c *Client) MuteAlert(ctx context.Context, p alert.Problem, d time.Duration) (alert.Status, error) {
	return alertCommand(ctx, c, member.MuteAlert, &wire.MuteAlertRequest{Code: p.Code, Subject: p.Subject, DurationNanos: int64(d)})
}

// UnmuteAlert ends the mutes of a problem. Without a subject, it ends all of that code.
func (c *Client) UnmuteAlert(ctx context.Context, p alert.Problem) (alert.Status, error) {
	return alertCommand(ctx, c, member.MuteAlert, &wire.MuteAlertRequest{Code: p.Code, Subject: p.Subject, End: true})
}

// AlertStatus returns the destinations, problems and mutes. It needs no quorum.
func (c *Client) AlertStatus(ctx context.Context) (alert.Status, error) {
	return alertCommand(ctx, c, member.AlertStatus, &wire.AlertStatusRequest{})
}

// TestAlert has a member, by default the leader, send a message. The status has the result for each destination.
func (c *Client) TestAlert(ctx context.Context, from string) (alert.Status, error) {
	const op = "placement: alerts"
	const timeout = 2*alert.DeliveryMax + mapTimeout // the message may wait for a real one
	// A second member that is asked while a mail server is slow would send a second message.
	reply, err := commandAfter(ctx, c, op, timeout, timeout, member.TestAlert, &wire.TestAlertRequest{Member: from})
	return decode[alert.Status](op, reply.GetStatus(), err)
}

func alertCommand[Req any](ctx context.Context, c *Client, call method[Req, *wire.AlertsReply], req Req) (alert.Status, error) {
	const op = "placement: alerts"
	reply, err := command(ctx, c, op, call, req)
	return decode[alert.Status](op, reply.GetStatus(), err)
}
