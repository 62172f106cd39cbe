package health

import (
	"fmt"
	"strings"
	"testing"
)

func TestFullStateVolumePromisesNoSpace(t *testing.T) {
	for _, space := range []Room{{WritableBytes: 2 << 30}, {GroupsFull: 8}} {
		st := Status{Formed: true, Groups: 8, Hosts: Count{Up: 1, Total: 1}, Room: &space, Codes: []Code{{Code: StateDirFull, Subject: "h1"}}}
		text := fmt.Sprint(st.Lines())
		if !strings.Contains(text, "rejected: the state volume is full on h1") || !strings.Contains(text, "nothing more can be written until the state volume") {
			t.Error(text)
		}
	}
}
