package health

import (
	"slices"
	"strings"
)

// Step is the remedy for one health code.
type Step struct {
	// Problem is the health code with its subject.
	Problem, Remedy string
}

func (s Step) String() string { return s.Problem + ": " + s.Remedy }

// showMore is the remedy of a line that only counts further subjects.
const showMore = "ashlar status --json"

var hostOutages = []string{ZoneDown, HostDown, HostOut}

// endedBy has the health codes that can merely follow from others. Their own remedy is needless if one of
// those has a remedy: that ends them too, or else they get their turn afterwards.
var endedBy = map[string][]string{
	WritesRefused:   append([]string{DiskFailed}, hostOutages...),
	GroupsNoDisk:    append([]string{DiskFailed}, hostOutages...),
	LayoutBroken:    append([]string{DiskFailed}, hostOutages...),
	ReplicasNoHost:  hostOutages,
	ReplicasLagging: hostOutages,
}

// Then has the remedies that follow Next, one for each further problem that needs a person. It is empty
// while the cluster map is not current, because those problems are derived from it.
func (st Status) Then() (steps []Step) {
	if st.unknownBecause() != "" {
		return nil
	}
	given := []string{st.Next(), "", showMore}
	for _, c := range st.Codes {
		if !c.wantsPerson() || slices.Contains(given, c.Next) || st.hasRemedyFor(endedBy[c.Code]) {
			continue
		}
		given = append(given, c.Next)
		steps = append(steps, Step{strings.TrimSpace(c.Code + " " + c.Subject), c.Next})
	}
	return steps
}

func (st Status) hasRemedyFor(codes []string) bool {
	return slices.ContainsFunc(st.Codes, func(c Code) bool { return !c.Note && c.wantsPerson() && slices.Contains(codes, c.Code) })
}

// wantsPerson includes a critical code that advises waiting, because its remedy also says how to end the wait.
func (c Code) wantsPerson() bool {
	return !c.Muted && c.NeedsOperator() && (!c.onlyWaits() || c.Severity() == Critical)
}

func (c Code) onlyWaits() bool { return strings.HasPrefix(c.Next, "wait") }
