package s3

import (
	"crypto/sha256"
	"fmt"
	"strings"
	"testing"

	"ashlar/internal/alloctest"
)

// filled returns a document of nearly the largest size.
func filled(head, unit, tail string) []byte {
	return []byte(head + strings.Repeat(unit, (XMLBytesMax-len(head+tail))/len(unit)) + tail)
}

func TestRejectionsNameTheLimitAndCostLittle(t *testing.T) {
	const key, rule = "<Object><Key>k</Key></Object>", "<Rule><Status>Enabled</Status></Rule>"
	for _, c := range []struct {
		reader, want string
		doc          []byte
	}{
		{"delete", "60000 elements", filled("<Delete>", "<a/>", "</Delete>")},
		{"delete", "64 KiB in one tag", filled("<Delete ", `a="" `, "/>")},
		{"delete", "64 KiB in one tag", filled("<Delete><Object><Key>", "k", "</Key></Object></Delete>")},
		{"delete", "32 levels", filled("", "<a>", "")},
		{"delete", "2 MiB", make([]byte, XMLBytesMax+1)},
		{"delete", "1000 keys", []byte("<Delete>" + strings.Repeat(key, 1001) + "</Delete>")},
		{"complete", "10000 parts", []byte("<CompleteMultipartUpload>" + strings.Repeat("<Part/>", 10001) + "</CompleteMultipartUpload>")},
		{"lifecycle", "1000 rules", []byte("<LifecycleConfiguration>" + strings.Repeat(rule, 1001) + "</LifecycleConfiguration>")},
		{"cors", "100 rules", []byte("<CORSConfiguration>" + strings.Repeat("<CORSRule/>", 101) + "</CORSConfiguration>")},
	} {
		var err error
		alloctest.AtMost(t, DocumentMemory(int64(len(c.doc))), func() { _, _, err = readers[c.reader](c.doc) })
		if e := Classify(err); e == nil || e.Code != MalformedXML || !strings.Contains(e.Text(), c.want) {
			t.Errorf("%s: %v, want a MalformedXML that names %s", c.reader, err, c.want)
		}
	}
}

func TestLargestListOfPartsIsWithinTheBounds(t *testing.T) {
	doc := []byte("<CompleteMultipartUpload>")
	for i := range 10000 {
		doc = fmt.Appendf(doc, "\n  <Part><PartNumber>%d</PartNumber><ETag>&quot;%032d&quot;</ETag><ChecksumCRC32>AAAAAA==</ChecksumCRC32></Part>", i+1, i)
	}
	if parts, err := ParseComplete(append(doc, "</CompleteMultipartUpload>"...)); len(parts) != 10000 {
		t.Fatal(len(parts), err)
	}
}

func TestRulesWithoutIDsShareOnePassOverTheDocument(t *testing.T) {
	const rule = "<Rule><Status>Enabled</Status><Prefix>p</Prefix><Expiration><Days>1</Days></Expiration></Rule>"
	doc := []byte("<LifecycleConfiguration>" + strings.Repeat(rule, 1000) + "</LifecycleConfiguration>")
	alloctest.AtMost(t, DocumentMemory(int64(len(doc))), func() {
		c, err := ParseLifecycleFor(doc, false, nil)
		if err != nil {
			t.Fatal(err)
		}
		if sum := sha256.Sum256(fmt.Appendf(nil, "%s999", doc)); c.Rules[999].ID != fmt.Sprintf("%x", sum[:16]) {
			t.Errorf("the last rule's id is %s", c.Rules[999].ID)
		}
	})
}

// FuzzDocumentMemory repeats any text inside any other, since a short input cannot show a cost.
func FuzzDocumentMemory(f *testing.F) {
	f.Add("<Delete>", "<a/>", uint16(9000))
	f.Add("<Delete>", `<a b="" c=""/>`, uint16(9000))
	f.Add("<Delete ", `a="" `, uint16(9000))
	f.Add("<Delete>", "x<!---->", uint16(60000))
	f.Add("<Delete>", "<a>b</a>", uint16(60000))
	f.Fuzz(func(t *testing.T, head, unit string, times uint16) {
		doc := []byte(head + strings.Repeat(unit, min(int(times), XMLBytesMax/(len(unit)+1))))
		// Garbage counts here but is not held, such as the attributes of each tag.
		const fixed, garbagePerByte = 64 << 10, 64
		most := fixed + DocumentMemory(int64(len(doc))) + garbagePerByte*int64(len(doc))
		alloctest.AtMost(t, most, func() { _, _ = parseXML(doc) })
	})
}
