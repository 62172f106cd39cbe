package parallel

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestEachKeepsToItsLimitAndWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began, done := time.Now(), make([]bool, 7)
		Each(3, slices.All(done), func(i int, _ bool) { time.Sleep(time.Second); done[i] = true })
		if took := time.Since(began); took != 3*time.Second || slices.Contains(done, false) {
			t.Errorf("%v after %v", done, took)
		}
	})
}

func TestTryMakesAllCallsAndReturnsTheFirstError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		early, late := errors.New("early"), errors.New("late")
		results, seconds := []error{late, early, nil, nil}, []int{5, 1, 1, 1}
		began, done := time.Now(), make([]bool, len(results))
		err := Try(2, len(results), func(i int) error {
			time.Sleep(time.Duration(seconds[i]) * time.Second)
			done[i] = true
			return results[i]
		})
		if took := time.Since(began); err != early || took != 5*time.Second || slices.Contains(done, false) {
			t.Errorf("%v, %v after %v", err, done, took)
		}
	})
	if err := Try(1, 0, func(int) error { return errors.New("called") }); err != nil {
		t.Error(err)
	}
}
