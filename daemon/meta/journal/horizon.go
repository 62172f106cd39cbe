package journal

import (
	"math"
	"slices"
)

// Horizon is what a recovery has seen of a shard, on the disks and in the replicas that were online.
// The recovery abandons only that. Anything further stops the shard when it appears.
type Horizon struct {
	// Marks say how far each session of the journal and each replica is.
	Marks []Mark `json:"marks"`
	// Lineages are those of the replicas.
	Lineages []Lineage `json:"lineages"`
	// Fork is the point at which the two histories that the recovery joins have diverged, or nil.
	Fork *Handover `json:"fork"`
}

// Furthest returns the furthest mark in any session with a number below before. It considers the marks
// that were seen, and the points at which the lineage has left its sessions. Session is 0 if there is none.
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
	// A term of another log says nothing about the shard's. With the highest one, Handover.Skips compares
	// only the index. The term is known only if the shard's own history has left that session.
	far.Term = math.MaxUint64
	if i := slices.IndexFunc(lineage, func(h Handover) bool { return h.From.Session == far.Session }); i >= 0 {
		far.Term = lineage[i].From.Term
	}
	return far
}

// Abandon sets Accepted on each handover of the lineage at which a history that was seen diverges.
// Otherwise that history would stop the shard again right after the recovery.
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

// WithForgottenEnd adds a handover at the furthest point that was seen of the forgotten history. If an
// offline disk has more of that history, the handover recognizes it. Without a Fork, nothing is added.
func (z Horizon) WithForgottenEnd(lineage Lineage) Lineage {
	if z.Fork == nil {
		return lineage
	}
	far := z.Furthest(z.Fork.To, append(slices.Clone(lineage), *z.Fork))
	return append(lineage, Handover{From: far, To: z.Fork.To, Imported: true})
}

// Continue returns the lineage of a shard that continues from a replica. First is its first session after
// the recovery. The lineage abandons what was seen, and makes anything beyond that another history.
func (z Horizon) Continue(lineage Lineage, first uint64) Lineage {
	lineage = z.WithForgottenEnd(lineage)
	lineage = append(lineage, Handover{From: z.Furthest(first, lineage), To: first, Imported: true})
	z.Abandon(lineage)
	return lineage
}
