// Package sites is `ashlar site`: it asks a gateway about its pair of sites, and prints the result.
//
// The gateways do all the work (s3gw/internal/standby/sitesync). A command that is interrupted leaves nothing half
// done: a switch-over that has not happened yet is cancelled within seconds. What a gateway rejects
// for safety ends the command with exit.Rejected.
package sites

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"ashlar/s3gw/replication"
	"ashlar/s3gw/s3client"
	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/internal/cli/ui"
	"ashlar/tools/internal/gateway/replicationstatus"
	"ashlar/tools/signed"
)

// Command is one run of a subcommand.
type Command struct {
	Client *signed.Client
	Out    io.Writer
	// Notes gets what the command is waiting for.
	Notes io.Writer
	JSON  bool
	// OverwriteStandby is the flag of Add.
	OverwriteStandby bool
}

// requestTimeout is more than a gateway waits within one request.
const requestTimeout = 2 * time.Minute

func (c *Command) send(ctx context.Context, method string, query url.Values) (*replication.SiteStatus, error) {
	resp, err := c.Client.Send(ctx, signed.Call{Method: method, Query: query})
	if e, ok := errors.AsType[*s3client.Error](err); ok && (e.Code == "InvalidRequest" || e.Code == "ReadOnlySite") {
		return nil, exit.With(exit.Rejected, errors.New(ui.Escape(e.Message)))
	} else if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	status := &replication.SiteStatus{}
	if resp.Header.Get("Content-Type") != "application/json" {
		return nil, signed.TooOld(c.Client.Endpoint)
	}
	return status, json.NewDecoder(resp.Body).Decode(status)
}

func (c *Command) change(ctx context.Context, action string, query url.Values) (*replication.SiteStatus, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	query.Set(replication.SiteSubresource, action)
	return c.send(ctx, http.MethodPost, query)
}

func (c *Command) say(format string, args ...any) error {
	_, err := fmt.Fprintf(c.Out, format+"\n", args...)
	return err
}

func (c *Command) warn(texts []string) {
	for _, text := range texts {
		fmt.Fprintf(c.Notes, "Warning: %s.\n", ui.Escape(text))
	}
}

// Secret prints the site secret of the caller's key.
func (c *Command) Secret() error {
	secret, err := replication.SiteSecret(c.Client.AccessKey, c.Client.SecretKey)
	if err != nil {
		return err
	}
	return c.say("%s", secret)
}

// Add makes the cluster behind a target the standby. Without keepDeleted, a pair keeps its delay.
func (c *Command) Add(ctx context.Context, target string, keepDeleted *time.Duration) error {
	query := url.Values{"target": {target}}
	if keepDeleted != nil {
		query.Set("keep-deleted", keepDeleted.String())
	}
	if c.OverwriteStandby {
		query.Set("overwrite-standby", "true")
	}
	status, err := c.change(ctx, replication.SiteAdd, query)
	if err != nil {
		return err
	}
	c.warn(status.NotReady)
	if status.AskedKeepDeleted != "" {
		return c.say("%s still keeps deleted versions for %s. A delay of %s.", status.Peer, ui.ExactDuration(delayOf(status)), askedDelay(status))
	}
	return c.say("%s is the standby. `ashlar site status` shows up to when it is complete.", status.Peer)
}

// Remove takes the site out of its pair, and warns of the writes that the standby may lack.
func (c *Command) Remove(ctx context.Context, force bool) error {
	// A site that has left does not report the standby's state. A failure here must not keep it from leaving.
	lacks := "it is not known whether the standby has all writes"
	if was, err := c.status(ctx); err == nil {
		lacks = standbyLacks(was)
	}
	if _, err := c.change(ctx, replication.SiteRemove, url.Values{"force": {strconv.FormatBool(force)}}); err != nil {
		return err
	}
	c.warn([]string{lacks + ". Compare the data before you retire the primary"})
	return c.say("This site has left its pair, and keeps its data and users. The other site keeps its own, and gets no revocation any more.\n" +
		"Run the command there too, unless you have.")
}

// standbyLacks has no case for a standby that keeps up, because even that one lacks the latest writes.
func standbyLacks(status *replication.SiteStatus) string {
	if status.CompleteUpTo.IsZero() {
		return "the standby is not complete, so it may lack anything"
	}
	return "the standby is complete up to " + stamp(status.CompleteUpTo) + ", " + ui.Duration(status.Now.Sub(status.CompleteUpTo)) + " ago, and may lack later writes"
}

// Promote makes the site the primary, and waits for that.
func (c *Command) Promote(ctx context.Context, force bool, deletions string, only replication.DeletionFilter, timeout time.Duration) error {
	was, err := c.status(ctx)
	if err != nil {
		return err
	}
	query := url.Values{"force": {strconv.FormatBool(force)}, "deletions": {deletions}}
	maps.Copy(query, only.Values())
	if was.Role == replication.RolePrimary {
		if deletions == replication.DeletionsKeep { // the gateway rejects it if the versions were destroyed
			if _, err := c.change(ctx, replication.SitePromote, query); err != nil {
				return err
			}
		}
		return c.say("This site is the primary already.")
	}
	c.warn(was.NotReady)
	for began, told := time.Now(), ""; ; {
		query.Set("wait", max(timeout-time.Since(began), time.Millisecond).Round(time.Millisecond).String())
		status, err := c.change(ctx, replication.SitePromote, query)
		switch {
		case err != nil:
			return err
		case status.Role == replication.RolePrimary && status.Forced:
			return c.say("This site is the primary. %s.\nKeep clients away from %s until it says that it is the standby.", missing(status), status.Peer)
		case status.Role == replication.RolePrimary && status.Activity != "":
			return c.say("This site is the primary. Point the clients here. Changes from and to %s are still on their way.", status.Peer)
		case status.Role == replication.RolePrimary:
			return c.say("This site is the primary, and %s is the standby. Point the clients here.", status.Peer)
		case time.Since(began) >= timeout:
			return exit.Errorf(exit.TimedOut, "this site is not the primary yet: %s; see `ashlar site status`, and run the command again", ui.Escape(status.Activity))
		case status.Activity != told:
			told = status.Activity
			fmt.Fprintf(c.Notes, "Waiting: %s.\n", ui.Escape(told))
		}
	}
}

func missing(status *replication.SiteStatus) string {
	if status.MissingSince.IsZero() {
		return "It was not complete, so anything of " + status.Peer + " may be missing"
	}
	return "Writes that " + status.Peer + " accepted from " + stamp(status.MissingSince) + " on may be missing"
}

func stamp(t time.Time) string { return t.UTC().Format(time.DateTime) + " UTC" }

func (c *Command) status(ctx context.Context) (*replication.SiteStatus, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	return c.send(ctx, http.MethodGet, url.Values{replication.SiteSubresource: {""}})
}

// Status prints what the site knows. With check, it fails unless the standby is keeping up.
func (c *Command) Status(ctx context.Context, check bool) error {
	status, err := c.status(ctx)
	if err != nil {
		return err
	}
	if c.JSON {
		err = ui.JSON(c.Out, status)
	} else {
		err = printStatus(c.Out, status)
	}
	if err == nil && check && (status.CompleteUpTo.IsZero() || status.Behind || status.Problem != "" || status.Activity != "" || replicationstatus.Stalled(status.Backlog) != "") {
		return exit.Silently(exit.Degraded)
	}
	return err
}

func printStatus(w io.Writer, s *replication.SiteStatus) error {
	t := ui.NewTable(w)
	ago := func(at time.Time) string { return stamp(at) + ", " + ui.Duration(s.Now.Sub(at)) + " ago" }
	if s.Role == replication.RoleNone {
		t.Line("This site\tbelongs to no pair")
	} else {
		t.Line("This site\t%s", s.Role)
		switch {
		case s.Contact.IsZero():
			t.Line("Other site\t%s: not reached yet", s.Peer)
		case s.PeerRole == "" || s.Now.Sub(s.Contact) > time.Minute:
			t.Line("Other site\t%s: last reached %s", s.Peer, ago(s.Contact))
		default:
			t.Line("Other site\t%s: %s", s.Peer, s.PeerRole)
		}
		if s.CompleteUpTo.IsZero() {
			t.Line("Standby\tnot complete")
		} else if s.NotReady != nil {
			t.Line("Standby\tnot ready; it has the changes up to %s", ago(s.CompleteUpTo))
		} else {
			t.Line("Standby\tcomplete up to %s", ago(s.CompleteUpTo))
		}
		if s.KeepDeletedSeconds > 0 {
			t.Line("Deletions\ttake effect at the standby after %s", ui.ExactDuration(delayOf(s)))
		}
	}
	for _, line := range []struct {
		shown       bool
		label, text string
	}{
		{s.AskedKeepDeleted != "", "Requested", "the primary's delay of " + askedDelay(s)},
		{s.Backlog != nil, "Backlog", replicationstatus.Waiting(s.Backlog)},
		{replicationstatus.Rate(s.Backlog) != "", "Rate", replicationstatus.Rate(s.Backlog)},
		{replicationstatus.Stalled(s.Backlog) != "", "Stalled", replicationstatus.Stalled(s.Backlog)},
		{s.Forced, "Missing", missing(s)},
		{s.Activity != "", "Activity", s.Activity},
		{s.Problem != "" && !slices.Contains(s.NotReady, s.Problem), "Problem", s.Problem},
		{s.Conflicts, "Conflicts", "`ashlar site conflicts` lists them"},
		{s.AuditBuckets != nil, "Not copied", ui.Some(s.AuditBuckets) + " (each site has its own audit log)"},
		{s.KeptBuckets != nil, "Kept", ui.Some(s.KeptBuckets) + " (copies of deleted buckets, which this site's root key can read and delete)"},
	} {
		if line.shown {
			t.Line("%s\t%s", line.label, line.text)
		}
	}
	for _, text := range s.NotReady {
		t.Line("Problem\t%s", text)
	}
	for _, text := range s.Warnings {
		t.Line("Warning\t%s", text)
	}
	return t.Flush()
}

// report calls each for the lines of a report, and returns the last.
func (c *Command) report(ctx context.Context, query url.Values, each func(*replication.SiteLine) error) (last replication.SiteLine, err error) {
	err = c.Client.Lines(ctx, "", query, func(text []byte) error {
		last = replication.SiteLine{}
		if err := json.Unmarshal(text, &last); err != nil {
			return err
		}
		if progress := last == (replication.SiteLine{Compared: last.Compared}); c.JSON && !progress {
			if _, err := c.Out.Write(text); err != nil {
				return err
			}
		}
		return each(&last)
	})
	switch {
	case err != nil:
	case last.Error != "":
		err = errors.New(ui.Escape(last.Error))
	case !last.End:
		err = errors.New("the gateway's response has ended early: run the command again")
	}
	return last, err
}

// Verify prints where the sites differ, and fails if they do. With repair, what the other site has lost is sent again.
func (c *Command) Verify(ctx context.Context, deep, repair bool) error {
	differ := 0
	query := url.Values{replication.SiteReportSubresource: {replication.SiteVerify}, "deep": {strconv.FormatBool(deep)}, "repair": {strconv.FormatBool(repair)}}
	last, err := c.report(ctx, query, func(line *replication.SiteLine) error {
		d := line.Difference
		if d == nil {
			return nil
		}
		if d.Type != replication.Repaired {
			differ++
		}
		if c.JSON {
			return nil
		}
		if d.Detail != "" {
			d.Subject += ": " + d.Detail
		}
		return c.say("%-10s  %s", d.Type, ui.Escape(d.Subject))
	})
	if err == nil && !c.JSON {
		err = c.say("%d identities, buckets and versions compared, %d differ", last.Compared, differ)
	}
	if err == nil && differ > 0 {
		return exit.Silently(exit.Degraded)
	}
	return err
}

// Conflicts prints the conflicts of both sites.
func (c *Command) Conflicts(ctx context.Context) error {
	count := 0
	_, err := c.report(ctx, url.Values{replication.SiteReportSubresource: {replication.SiteConflicts}}, func(line *replication.SiteLine) error {
		if line.Conflict == nil || c.JSON {
			return nil
		}
		count++
		return printConflict(c.Out, line.Conflict)
	})
	if err != nil || c.JSON {
		return err
	}
	if err := c.say("%s", ui.Count(count, "conflict")); err != nil {
		return err
	}
	if status, err := c.status(ctx); err == nil && status.Role == replication.RoleNone {
		fmt.Fprintln(c.Notes, "Two-way bucket replication reports each conflict at one site only: run this command at the other too.")
	}
	return nil
}

func printConflict(w io.Writer, c *replication.Conflict) error {
	t, subject := ui.NewTable(w), c.Name+c.Bucket
	if c.Key != "" {
		subject += "/" + c.Key
	}
	t.Line("%s  %s  %s", c.ID, c.Kind, subject)
	for i, v := range []*replication.ConflictVersion{c.Current, c.Other} {
		if v == nil {
			continue
		}
		label, id, what, site := []string{"current", "other"}[i], v.ID, fmt.Sprintf("%d bytes", v.Bytes), "this site"
		if v.Null {
			id = "null"
		}
		if v.DeleteMarker {
			what = "delete marker"
		}
		if c.Kind == replication.ConflictAttributes {
			what = fmt.Sprintf("tags %v", v.Tags)
		}
		if v.Remote {
			site = "the other site"
		}
		t.Line("  %s\t%s\t%s\t%s\t%s", label, id, stamp(v.Modified), what, site)
	}
	if c.Conditional {
		t.Line("  a write had If-None-Match or If-Match, which held only at its own site")
	}
	if c.Detail != "" {
		t.Line("  %s", c.Detail)
	}
	for _, text := range c.Withheld {
		t.Line("  not in force: %s", strings.Join(strings.Fields(text), " "))
	}
	return t.Flush()
}

// Resolve ends conflicts. With choose, the other side of each is put in force.
func (c *Command) Resolve(ctx context.Context, ids []string, choose bool) error {
	action, done := replication.SiteDismiss, "dismissed"
	if choose {
		action, done = replication.SiteChoose, "the other side is in force"
	}
	for _, id := range ids {
		// Without a timeout: the version is copied.
		if _, err := c.send(ctx, http.MethodPost, url.Values{replication.SiteSubresource: {action}, "id": {id}}); err != nil {
			return err
		}
		if err := c.say("%s: %s", id, done); err != nil {
			return err
		}
	}
	return nil
}
