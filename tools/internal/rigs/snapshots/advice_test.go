//go:build integration

package snapshots

import (
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

// The kinds of step besides a command.
const (
	putBackDaemonFile = "put back daemon.toml"
	putBackKeyring    = "put back the keyring"
	// endWait precedes the command that ends the wait of a shard for disks.
	endWait = "if it still waits: "
)

// step is one thing that the status tells the operator to do.
type step struct {
	// action is a command, or one of the kinds above.
	action string
	// server is empty unless the status names one.
	server string
}

var (
	nextLine       = regexp.MustCompile(`(?m)^Next:  (.*)$`)
	failedDiskLine = regexp.MustCompile(`(?m)^  ! DISK_FAILED .*daemon\.toml.*$`)
	asksForDisks   = regexp.MustCompile(`bring.* disks?\b`)
	stillWaits     = regexp.MustCompile("^if it still waits, because .* restored from a snapshot, run `([^`]+)`$")
	// falseCondition matches remedies for what never happens in a case.
	falseCondition = regexp.MustCompile(`destroyed|drive is dead|directories are lost|has lost its state`)
	command        = regexp.MustCompile("`((?:ashlar|systemctl) [^`]+)`|(?:^|: |run |then )((?:ashlar|systemctl) .+?)(?: on | shows |, |$)")
	onlyShows      = regexp.MustCompile(` (status|list|report|plan|--help)( |$)`)
	putBack        = regexp.MustCompile(`\b(add|put|restore|copy)\b`)
	restartService = regexp.MustCompile(`\brestart (?:the |its )(daemon|gateway)`)
	serverName     = regexp.MustCompile(`\bon (server\d)`)
	acceptsLoss    = regexp.MustCompile(`accept-rollback|accept-data-loss`)
	discards       = regexp.MustCompile(`accept-missing-keys|declare-lost|forget|gc release|remove|disk replace|--erase|accept-erasure`)
)

// parseStatus returns the steps in the line "Next:" of a status. If that asks for disks, the lines
// of the failed disks say how to bring them back.
func parseStatus(status string) []step {
	next := nextLine.FindStringSubmatch(status)
	if next == nil {
		return nil
	}
	steps := parseAdvice(next[1])
	failed := failedDiskLine.FindString(status)
	if len(steps) == 0 && asksForDisks.MatchString(next[1]) {
		return parseAdvice(failed)
	}
	return steps
}

// parseAdvice returns the steps that change something.
func parseAdvice(advice string) (steps []step) {
	for clause := range strings.SplitSeq(advice, "; ") {
		if m := stillWaits.FindStringSubmatch(clause); m != nil {
			steps = append(steps, step{action: endWait + m[1]})
			continue
		}
		if falseCondition.MatchString(clause) {
			continue
		}
		var actions []string
		if putBack.MatchString(clause) && strings.Contains(clause, "daemon.toml") {
			actions = append(actions, putBackDaemonFile)
		}
		if putBack.MatchString(clause) && strings.Contains(clause, "keyring") {
			actions = append(actions, putBackKeyring)
		}
		if m := restartService.FindStringSubmatch(clause); m != nil && !strings.Contains(clause, "still exist") {
			actions = append(actions, "systemctl restart ashlar-"+m[1])
		}
		for _, m := range command.FindAllStringSubmatch(clause, -1) {
			if text := m[1] + m[2]; !onlyShows.MatchString(text) {
				actions = append(actions, text)
			}
		}
		server := ""
		if m := serverName.FindStringSubmatch(clause); m != nil {
			server = m[1]
		}
		for _, action := range actions {
			steps = append(steps, step{action, server})
		}
	}
	return steps
}

func TestParseStatus(t *testing.T) {
	for next, want := range map[string][]step{
		"bring back the newest state directories; if they are gone, `ashlar recover shard 1`, or without a journal `ashlar shard accept-rollback 1`": {
			{action: "ashlar recover shard 1"}, {action: "ashlar shard accept-rollback 1"},
		},
		"systemctl start ashlar-placement on the offline members; if their directories are lost, `ashlar recover quorum` on one that is left": {
			{action: "systemctl start ashlar-placement"},
		},
		"add them to disks in daemon.toml on server2, and restart the daemon": {
			{putBackDaemonFile, "server2"}, {"systemctl restart ashlar-daemon", "server2"},
		},
		"if it still waits, because disks were destroyed or restored from a snapshot, run `ashlar shard accept-rollback 2`": {
			{action: endWait + "ashlar shard accept-rollback 2"},
		},
		"copy the same keyring-file to all gateways; ashlar keyring status shows the differences": {{action: putBackKeyring}},
		"bring the hosts below back, or if they are destroyed run `ashlar recover shard 0`":       nil,
		"ashlar disk list on server1; remove it from disks in daemon.toml, or claim it":           nil,
		"journalctl -u ashlar-daemon on server1":                                                  nil,
	} {
		if got := parseStatus("DEGRADED\n  ! CODE  Run `ashlar nothing`.\nNext:  " + next + "\n"); !slices.Equal(got, want) {
			t.Errorf("%s: got %q, want %q", next, got, want)
		}
	}
}

// journalEnd matches the time up to which a recovery calls a shard complete, if it says that a restore may have taken the rest.
var journalEnd = regexp.MustCompile(`(?m)^\d+ +journal +\d+ +(\S+ \S+) UTC +later changes: .*data disks were restored$`)

// isAfterACompleteShard reports whether a recovery's report says that a change of that time may be missing.
func isAfterACompleteShard(report string, written time.Time) bool {
	return slices.ContainsFunc(journalEnd.FindAllStringSubmatch(report, -1), func(row []string) bool {
		until, err := time.Parse(time.DateTime, row[1])
		return err == nil && written.After(until)
	})
}

func TestOnlyTheEndOfAJournalIsExcused(t *testing.T) {
	const report = `0  journal  56  2001-02-03 04:05:06.500 UTC  later changes: the last 5 s, or more if the journal was behind or data disks were restored
1  journal  42  2001-02-03 04:05:01.000 UTC  nothing that was acknowledged
`
	until := time.Date(2001, 2, 3, 4, 5, 6, 5e8, time.UTC)
	for offset, want := range map[time.Duration]bool{-time.Millisecond: false, time.Millisecond: true} {
		if got := isAfterACompleteShard(report, until.Add(offset)); got != want {
			t.Errorf("a write at %v from the end is excused: %t, want %t", offset, got, want)
		}
	}
}
