package meta

// Guard is a condition of a read: a row exists, or does not. It is checked around the read, not
// with it, so it must never hold again once it has ceased to.
type Guard struct {
	Key    []byte
	Exists bool
}

// Cond is the same condition for a transaction.
func (g Guard) Cond() Cond {
	if g.Exists {
		return Cond{Key: g.Key, Kind: CondExists}
	}
	return Cond{Key: g.Key, Kind: CondAbsent}
}
