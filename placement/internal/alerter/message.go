package alerter

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"ashlar/placement/health"
	"ashlar/placement/topology"
)

const (
	titleBytesMax, lineBytesMax = 150, 900
	// paragraphsMax problems of one code are described. The others are only named.
	paragraphsMax = 8
	resolvedMax   = 24
)

// message is plain text. The most important lines come first, because chats get only the beginning.
type message struct {
	title  string
	lines  []string
	urgent bool
}

func (m message) body() string { return strings.Join(m.lines, "\n") + "\n" }

// line adds exactly one line, whatever the arguments contain.
func (m *message) line(format string, args ...any) {
	m.lines = append(m.lines, plain(fmt.Sprintf(format, args...), lineBytesMax))
}

// urls may be part of an error. Only their scheme and host are known to be no secret.
var urls = regexp.MustCompile(`([a-z][a-z0-9+]*://)(?:[^\s/"]*@)?([^\s/?#"]*)[^\s"]*`)

// plain shortens URLs, and escapes what is not printable.
func plain(text string, bytesMax int) string {
	var b strings.Builder
	for _, r := range urls.ReplaceAllString(text, "$1$2") {
		if unicode.IsPrint(r) {
			b.WriteRune(r)
		} else {
			b.WriteString(strings.Trim(strconv.QuoteRune(r), "'"))
		}
	}
	return shorten(b.String(), bytesMax)
}

func shorten(text string, bytesMax int) string {
	if len(text) <= bytesMax {
		return text
	}
	for !utf8.RuneStart(text[bytesMax]) {
		bytesMax--
	}
	return text[:bytesMax] + "…"
}

// begin starts a message with the status, and what the cluster survives.
func (s *survey) begin(title string) message {
	st := s.Status
	title = strings.ReplaceAll("[Ashlar "+st.Cluster+"] "+title, "=?", "= ?") // a header would decode that
	m := message{title: plain(title, titleBytesMax)}
	if !s.complete() { // the counts are outdated
		m.line("Status: %s", st.Verdict)
	} else {
		m.line("Status: %s (%s)", st.Verdict, st.Counts())
	}
	for _, l := range st.Lines() {
		if slices.Contains([]string{"Survives now", "New writes", "Rebuilding", "Moving"}, l.Label) {
			m.line("%s: %s", l.Label, l.Text)
		}
	}
	return m
}

func (s *survey) sign(m *message, member string) {
	m.line("")
	m.line("Sent by %s at %s UTC. Run ashlar status before you pull a drive or stop a server.", member, s.now.UTC().Format(time.DateTime))
}

func (s *survey) testMessage(member string) message {
	m := s.begin("Test from " + member)
	m.line("")
	m.line("An operator has run ashlar alert test. Alerts reach you in this way.")
	s.sign(&m, member)
	return m
}

// The labels of problems, in the order of a message.
const (
	labelNew     = "NEW"
	labelChanged = "CHANGED"
	labelOpen    = "OPEN"
	labelRelated = "RELATED"
)

var labels = []string{labelNew, labelChanged, labelOpen, labelRelated}

func (n *news) label(p problem) string {
	switch before, after := n.before[p.key].Rank, n.after[p.key].Rank; {
	case p.quiet:
		return labelRelated
	case after <= before:
		return labelOpen
	case before == 0:
		return labelNew
	}
	return labelChanged
}

func (s *survey) message(n *news, to destination, member string) message {
	listed := slices.DeleteFunc(slices.Clone(s.problems), func(p problem) bool {
		return p.muted || p.Code == health.AlertFailed && p.Subject == to.name
	})
	slices.SortStableFunc(listed, func(a, b problem) int {
		return cmp.Or(slices.Index(labels, n.label(a))-slices.Index(labels, n.label(b)), causesFirst(a.Code, b.Code), b.rank-a.rank)
	})
	m := s.begin(n.title(listed))
	critical := slices.ContainsFunc(listed, func(p problem) bool { return !p.quiet && p.rank >= rankCritical })
	m.urgent = (n.worse || n.reminder) && (s.Status.Verdict == health.AtRisk || critical)
	if n.failure.Why != "" {
		m.line("Deliveries to you have failed since %s UTC. ashlar events lists what has happened.", n.failure.Since.UTC().Format(time.DateTime))
	}
	s.addResolved(&m, n)
	if fresh := n.names(listed, labelNew, labelChanged); len(fresh) > 2 { // the title and a chat have no space for all
		m.line("")
		m.line("NEW or CHANGED: %s", strings.Join(fresh, ", "))
	}
	m.addProblems(n, listed)
	s.sign(&m, member)
	return m
}

func (n *news) names(listed []problem, labels ...string) (names []string) {
	for _, p := range listed {
		if slices.Contains(labels, n.label(p)) {
			names = append(names, p.String())
		}
	}
	return names
}

func (n *news) title(listed []problem) string {
	fresh, open := n.names(listed, labelNew, labelChanged), n.names(listed, labelOpen)
	var resolved []string
	for _, key := range n.resolved {
		resolved = append(resolved, n.before[key].String())
	}
	switch {
	case len(fresh) > 0:
		return firstOf(fresh)
	case len(resolved) > 0 && len(open) > 0:
		return fmt.Sprintf("Resolved: %s (%d still open)", firstOf(resolved), len(open))
	case len(resolved) > 0:
		return "Resolved: " + firstOf(resolved)
	case n.reminder:
		return "Reminder: " + firstOf(open)
	}
	return "Alerts are delivered again"
}

func firstOf(names []string) string {
	if len(names) <= 2 {
		return strings.Join(names, ", ")
	}
	return fmt.Sprintf("%s, %s and %d more", names[0], names[1], len(names)-2)
}

func (s *survey) addResolved(m *message, n *news) {
	if len(n.resolved) > 0 {
		m.line("")
	}
	for _, key := range n.resolved[:min(len(n.resolved), resolvedMax)] {
		if s.Map != nil && slices.ContainsFunc(s.Map.Disks, func(d topology.Disk) bool { return d.Replaced() && diskKey(d.ID) == key }) {
			m.line("RESOLVED %s: the replacement is complete.", n.before[key].Problem)
		} else {
			m.line("RESOLVED %s", n.before[key].Problem)
		}
	}
	if more := len(n.resolved) - resolvedMax; more > 0 {
		m.line("RESOLVED %d more", more)
	}
}

func (m *message) addProblems(n *news, listed []problem) {
	subjects := map[string][]string{}
	for _, p := range listed {
		subjects[p.Code] = append(subjects[p.Code], p.Subject)
	}
	shown := map[string]int{}
	for _, p := range listed {
		shown[p.Code]++
		if shown[p.Code] > paragraphsMax {
			continue
		}
		m.line("")
		m.line("%s %s", n.label(p), p.Problem)
		m.line("  %s", p.summary)
		if p.drive != "" {
			m.line("  Drive: %s", p.drive)
		}
		m.line("  Next: %s", cmp.Or(p.next, "ashlar status"))
		if rest := subjects[p.Code][shown[p.Code]:]; shown[p.Code] == paragraphsMax && len(rest) > 0 {
			m.line("")
			m.line("%d more with %s: %s", len(rest), p.Code, strings.Join(rest, ", "))
		}
	}
}
