package policy

import (
	"math/rand/v2"
	"regexp"
	"strings"
	"testing"

	"ashlar/internal/seedtest"
)

// The patterns come from their texts, so that many long ones match or nearly do.
func TestLongPatternsMatchLikeRegularExpressions(t *testing.T) {
	r, alphabet, matched := rand.New(rand.NewPCG(uint64(seedtest.Seed(t)), 0)), []rune("aaabä"), 0
	const trials = 2000
	for range trials {
		text := make([]rune, r.IntN(1<<r.IntN(9)))
		for i := range text {
			text[i] = alphabet[r.IntN(len(alphabet))]
		}
		var source []rune
		for i, rare := 0, 2<<r.IntN(7); i <= len(text); {
			switch n := r.IntN(rare); {
			case n == 0:
				source, i = append(source, '*'), i+r.IntN(4)
			case i == len(text):
				i++
			case n == 1:
				source, i = append(source, '?'), i+1
			default:
				source, i = append(source, text[i]), i+1
			}
		}
		if len(source) > 0 && r.IntN(2) == 0 {
			source[r.IntN(len(source))] = 'b'
		}
		p, _ := parsePattern(string(source), true, nil)
		want := regexp.MustCompile("^" + strings.NewReplacer("*", ".*", "?", ".").Replace(string(source)) + "$").MatchString(string(text))
		if p.match(string(text), nil) != want {
			t.Fatalf("%q on %q: want %v", string(source), string(text), want)
		}
		if want {
			matched++
		}
	}
	if matched < trials/10 || matched > trials*9/10 {
		t.Errorf("%d of %d matched", matched, trials)
	}
}

// BenchmarkCostliestPatterns matches the longest key against as many patterns as fit a bucket policy.
func BenchmarkCostliestPatterns(b *testing.B) {
	key := strings.Repeat("a", 1024)
	for name, source := range map[string]string{"suffix": "*" + key[:512] + "b", "wild": "*" + strings.Repeat("a?", 256) + "b*", "short": "*aaab*"} {
		p, _ := parsePattern(source, true, nil)
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				for range BucketBytesMax / len(`"arn:aws:s3:::bucket/`+source+`",`) {
					p.match(key, nil)
				}
			}
		})
	}
}
