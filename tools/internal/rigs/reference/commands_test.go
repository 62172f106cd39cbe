package reference

import (
	"fmt"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

func TestSharedFlagsAreDescribedOnce(t *testing.T) {
	root := &cobra.Command{Use: "ashlar"}
	for _, name := range []string{"key", "keyring"} {
		group := &cobra.Command{Use: name}
		root.AddCommand(group)
		for i := range sharedInGroupMin {
			c := &cobra.Command{Use: fmt.Sprint("c", i), Run: func(*cobra.Command, []string) {}}
			c.Flags().Bool("json", false, "print JSON")
			c.Flags().String("name", "", "which "+name+" to use")
			c.Flags().Int("limit", i, "how many")
			group.AddCommand(c)
		}
	}
	page := commands(root)
	for text, want := range map[string]int{
		"print JSON":                  1,
		"(#shared-flags): `--json`":   2 * sharedInGroupMin,
		"which key to use":            1,
		"(#ashlar-key): `--name`":     sharedInGroupMin,
		"which keyring to use":        1,
		"(#ashlar-keyring): `--name`": sharedInGroupMin,
		"how many":                    2 * sharedInGroupMin, // the defaults differ
	} {
		if got := strings.Count(page, text); got != want {
			t.Errorf("the page has %q %d times, want %d", text, got, want)
		}
	}
}
