package simulation

import "fmt"

// shardsMax keeps a run short.
const shardsMax = 6

func (w *world) addShards(c choice) string {
	total := len(w.operator.Map().Shards) + 1 + c.IntN(2)
	if total > shardsMax {
		return ""
	}
	_, err := w.operator.AddShards(w.ctx, total)
	return accepted(fmt.Sprint("to ", total), err)
}
