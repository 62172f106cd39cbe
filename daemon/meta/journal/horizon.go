package journal

import (
	"math"
	"slices"
)

// Horizon is what a recovery has seen of a shard. The recovery abandons only that, and no history that
// appears later.
type Horizon struct {
	// Marks say how far each session of the journal and each replica is.
	Marks []Mark `json:"marks"`
	// Lineages are those of the replicas.
	Lineages []Lineage `json:"lineages"`
	// Fork is where the two histories part that the recovery joins, or nil.
	Fork *Handover `json:"fork"`
}

// Furthest returns the furthest point before a session that was seen or that a lineage names. It is zero if there is none.
func (z Horizon) Furthest(before uint64, lineage Lineage) (far Mark) {
	marks := slices.Clone(z.Marks)
	for _, h := range lineage {
		marks = append(marks, h.From)
	}
	for _, m := range marks {
		if m.Session < before && (m.Session > far.Session || m.Session == far.Session && m.Index > far.Index) {
			far = m
		}
	}
	far.Term = math.MaxUint64 // no term of another log leads to the shard's
	if i := slices.IndexFunc(lineage, func(h Handover) bool { return h.From.Session == far.Session }); i >= 0 {
		far.Term = lineage[i].From.Term
	}
	return far
}

// Abandon accepts the handovers at which something that was seen would stop the shard again.
func (z Horizon) Abandon(lineage Lineage) {
	for i, h := range lineage {
		lineage[i].Accepted = h.Accepted || slices.ContainsFunc(z.Marks, h.Skips)
	}
	for _, other := range z.Lineages {
		for at, _ := lineage.Outnumbered(other); at >= 0; at, _ = lineage.Outnumbered(other) {
			lineage[at].Accepted = true
		}
	}
}

// WithForgottenEnd adds a handover for what follows the part of a forgotten history that was seen.
func (z Horizon) WithForgottenEnd(lineage Lineage) Lineage {
	if z.Fork == nil {
		return lineage
	}
	far := z.Furthest(z.Fork.To, append(slices.Clone(lineage), *z.Fork))
	return append(lineage, Handover{From: far, To: z.Fork.To, Imported: true})
}

// Continue returns the lineage of a shard that continues from a replica, in the session first. It abandons
// what was seen, and makes anything beyond that another history.
func (z Horizon) Continue(lineage Lineage, first uint64) Lineage {
	lineage = z.WithForgottenEnd(lineage)
	lineage = append(lineage, Handover{From: z.Furthest(first, lineage), To: first, Imported: true})
	z.Abandon(lineage)
	return lineage
}
