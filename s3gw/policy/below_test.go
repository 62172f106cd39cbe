package policy

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
)

func anyResourcePolicy(rnd *rand.Rand, version string) string {
	pick := func(all ...string) string { return all[rnd.IntN(len(all))] }
	resource := func() string {
		return s3ARN + "b/" + pick("a", "b", "?", "*") + pick("", "", "a", "?", "*") + pick("", "b", "*", "*")
	}
	statements := make([]string, 1+rnd.IntN(2))
	for i := range statements {
		statements[i] = fmt.Sprintf(`{"Effect":%q,"Action":"s3:GetObject",%q:[%q,%q]%s}`,
			pick("Allow", "Allow", "Deny"), pick("Resource", "Resource", "NotResource"), resource(), resource(),
			pick("", "", "", `,"Condition":{"StringEquals":{"s3:ExistingObjectTag/t":"1"}}`, `,"Condition":{"StringNotEquals":{"s3:ExistingObjectTag/t":"1"}}`))
	}
	return fmt.Sprintf(`{"Version":%q,"Statement":[%s]}`, version, strings.Join(statements, ","))
}

// A decision about a prefix stands for every object below it. So it allows only if each of them is
// allowed, and denies if any is denied.
func TestAPrefixGetsNoMoreThanItsObjects(t *testing.T) {
	suffixes := []string{"", "a", "b", "c", "aa", "ab", "bb", "cc", "aab", "cab", "cccc"}
	for _, version := range []string{"2012-10-17", MinIOVersion} {
		rnd, decisions := rand.New(rand.NewPCG(1, 0)), map[Decision]int{}
		for range 500 {
			text := anyResourcePolicy(rnd, version)
			p, err := Parse([]byte(text), Identity, "")
			if err != nil {
				t.Fatalf("%s: %v", text, err)
			}
			for _, prefix := range []string{"", "a", "b", "aa", "ab", "cab"} {
				below := p.Evaluate(&Request{Action: "s3:GetObject", Resource: s3ARN + "b/" + prefix, Below: true})
				decisions[below]++
				for _, suffix := range suffixes {
					for _, tag := range [][]string{nil, {"1"}} {
						one := p.Evaluate(&Request{Action: "s3:GetObject", Resource: s3ARN + "b/" + prefix + suffix, Values: func(key string) []string {
							return map[string][]string{"s3:existingobjecttag/t": tag}[key]
						}})
						if prefix+suffix != "" && (below == Allow && one != Allow || one == Deny && below != Deny) {
							t.Fatalf("%s: %v below %q, but %v for %q with the tag %q", text, below, prefix, one, prefix+suffix, tag)
						}
					}
				}
			}
		}
		if min(decisions[None], decisions[Allow], decisions[Deny]) < 300 {
			t.Errorf("version %s: the decisions are %v", version, decisions)
		}
	}
}
