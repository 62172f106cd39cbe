package transport

import (
	"testing"

	"ashlar"
	"ashlar/internal/diskstate"
)

func TestClassAndEffortTravelTogether(t *testing.T) {
	for class := range ashlar.IOScrub + 1 {
		for effort := range diskstate.SoundDriveOnly + 1 {
			sent := diskstate.WithEffort(ashlar.WithIOClass(t.Context(), class), effort)
			request := newPipeRequest(sent, Call{}, nil)
			got, cancel, _, err := openRequest(request.b[packetHeader:])
			cancel()
			request.release()
			if err != nil || ashlar.IOClassOf(got) != class || diskstate.EffortOf(got) != effort {
				t.Errorf("%v with effort %d arrives as %v with %d: %v", class, effort, ashlar.IOClassOf(got), diskstate.EffortOf(got), err)
			}
		}
	}
}
