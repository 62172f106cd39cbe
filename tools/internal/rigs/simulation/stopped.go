package simulation

import "fmt"

// StopReason says why the checker stopped before the end of a run.
type StopReason string

const (
	settingsLost  StopReason = "the bucket's settings may be lost"
	pairLost      StopReason = "a recovery has lost the pair of sites"
	numbersRepeat StopReason = "the cluster repeats the numbers of audit records"
	cannotReturn  StopReason = "a standby has lost versions that the primary lacks"
	twoHistories  StopReason = "clients have seen two histories"
)

const (
	// stoppedPercentMax is the share of its seeds that a campaign may leave unchecked.
	stoppedPercentMax = 2
	// sampleMin is the number of seeds that a smaller run is taken to have, so four of the fixed seeds may stop.
	// Each change to the product draws their histories anew. If 1 % of all seeds stop, more than two of 104 do
	// after one change in 11, and more than four after one in 230.
	sampleMin = 200
	// Of up to fewSeeds at most half may stop, and of more at most a third.
	fewSeeds = 10
)

// stopChecking ends the run without a failure. A campaign counts such runs. The caller holds mu.
func (w *world) stopChecking(why StopReason) {
	if !w.ruined && w.result.Failure == nil {
		w.noteLocked("the checker stops: %s", why)
		w.result.Stopped = why
	}
	w.ruined = true
}

// CheckStopped returns an error if too many seeds were not checked to their end.
func (t *Totals) CheckStopped() error {
	if 100*t.Stopped() > stoppedPercentMax*max(t.Seeds, sampleMin) {
		return fmt.Errorf("%d of %d seeds were not checked to the end, which is over %d %%: %v", t.Stopped(), t.Seeds, stoppedPercentMax, t.stopped)
	}
	most := t.Seeds / 3
	if t.Seeds <= fewSeeds {
		most = t.Seeds / 2
	}
	if t.Stopped() > most {
		return fmt.Errorf("%d of only %d seeds were not checked to the end: %v", t.Stopped(), t.Seeds, t.stopped)
	}
	return nil
}
