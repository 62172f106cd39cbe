package meta

// Guard is a condition of a read: a row exists, or does not. It is checked before and after the read, not
// atomically with it. So a guard that has stopped holding must never hold again.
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
