package importer

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"ashlar/internal/integrationtest"
)

func keepNewer(versions, days int) string {
	wait := ""
	if days > 0 {
		wait = fmt.Sprintf("<NoncurrentDays>%d</NoncurrentDays>", days)
	}
	return fmt.Sprintf("<NoncurrentVersionExpiration>%s<NewerNoncurrentVersions>%d</NewerNoncurrentVersions></NoncurrentVersionExpiration>", wait, versions)
}

const (
	anyKey, underDB = "<Prefix></Prefix>", "<Prefix>db/</Prefix>"
	tagged          = "<Tag><Key>t</Key><Value>1</Value></Tag>"
	larger, smaller = "<ObjectSizeGreaterThan>2</ObjectSizeGreaterThan>", "<ObjectSizeLessThan>100</ObjectSizeLessThan>"
	afterFiveDays   = "<NoncurrentVersionExpiration><NoncurrentDays>5</NoncurrentDays></NoncurrentVersionExpiration>"
)

// ruleCase is a configuration whose rule "x" is held back or not.
type ruleCase struct {
	name  string
	rules []string
	held  bool
}

// At MinIO, the result of these depends on whether a listing or its scanner comes first.
var racingRuleCases = []ruleCase{
	{"before-tagged-days", []string{ruleXML("x", anyKey, keepNewer(1, 5)), ruleXML("a", tagged, afterFiveDays)}, true},
	{"behind-larger-days", []string{ruleXML("a", larger, afterFiveDays), ruleXML("x", underDB, keepNewer(1, 0))}, true},
	{"behind-smaller-days", []string{ruleXML("a", smaller, afterFiveDays), ruleXML("x", underDB, keepNewer(1, 0))}, true},
	{"beside-tagged-days", []string{ruleXML("a", "<And><Prefix>log/</Prefix>"+tagged+"</And>", afterFiveDays), ruleXML("x", underDB, keepNewer(1, 0))}, false},
}

// TestLifecycleEffects runs these at MinIO.
var ruleCases = []ruleCase{
	{"alone", []string{ruleXML("x", anyKey, keepNewer(1, 0))}, false},
	{"behind-narrower", []string{ruleXML("a", underDB, keepNewer(3, 0)), ruleXML("x", anyKey, keepNewer(1, 0))}, true},
	{"behind-wider", []string{ruleXML("a", anyKey, keepNewer(3, 0)), ruleXML("x", underDB, keepNewer(1, 0))}, true},
	{"behind-longer", []string{ruleXML("a", anyKey, keepNewer(1, 900)), ruleXML("x", underDB, keepNewer(1, 5))}, true},
	{"behind-smaller", []string{ruleXML("a", smaller, keepNewer(3, 0)), ruleXML("x", anyKey, keepNewer(1, 0))}, true},
	{"behind-stricter", []string{ruleXML("a", anyKey, keepNewer(1, 0)), ruleXML("x", underDB, keepNewer(3, 0))}, false},
	{"behind-other", []string{ruleXML("a", "<Prefix>log/</Prefix>", keepNewer(3, 0)), ruleXML("x", underDB, keepNewer(1, 0))}, false},
	{"behind-tagged", []string{ruleXML("a", tagged, keepNewer(3, 0)), ruleXML("x", anyKey, keepNewer(1, 0))}, false},
	{"behind-disabled", []string{strings.Replace(ruleXML("a", anyKey, keepNewer(3, 0)), "Enabled", "Disabled", 1), ruleXML("x", anyKey, keepNewer(1, 0))}, false},
	{"days-behind-count", []string{ruleXML("a", anyKey, keepNewer(3, 0)), ruleXML("x", underDB, afterFiveDays)}, false},
	{"tagged", []string{ruleXML("x", tagged, keepNewer(1, 0))}, true},
	{"tagged-and", []string{ruleXML("x", "<And>"+underDB+tagged+"</And>", keepNewer(1, 5))}, true},
	{"larger", []string{ruleXML("x", larger, keepNewer(1, 0))}, true},
	{"smaller", []string{ruleXML("x", smaller, keepNewer(1, 0))}, false},
	{"tagged-days", []string{ruleXML("x", tagged, afterFiveDays)}, false},
	{"larger-days", []string{ruleXML("x", larger, afterFiveDays)}, false},
}

func TestRulesThatDeleteMoreThanAtMinIOAreHeldBack(t *testing.T) {
	integrationtest.Slow(t, "takes over a second")
	t.Parallel()
	from, cases := gateway(t, "minio"), slices.Concat(ruleCases, racingRuleCases)
	for _, c := range cases {
		from.do("PUT", c.name, "")
		from.versioning(c.name, "Enabled")
		from.do("PUT", c.name+"|lifecycle", rulesXML(c.rules...))
	}
	for isMinIO, source := range map[bool]site{true: asMinIO(from), false: from} {
		to := gateway(t, "minio")
		_, notices, err := run(t.Context(), source, to, Options{Final: true})
		must(t, err)
		for _, c := range cases {
			named := slices.ContainsFunc(notices, func(n string) bool {
				return strings.HasPrefix(n, "changed "+c.name+`/lifecycle rule "x": it was held back`)
			})
			if active := strings.Contains(to.read(c.name+"|lifecycle"), "<ID>x<"); named != (c.held && isMinIO) || active == named {
				t.Errorf("%s, MinIO %v: active %v, named %v", c.name, isMinIO, active, named)
			}
		}
	}
}
