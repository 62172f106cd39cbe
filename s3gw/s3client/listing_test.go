package s3client

import (
	"encoding/xml"
	"fmt"
	"net/url"
	"reflect"
	"strings"
	"testing"
)

// script responds to each encoded query with its document.
func script(responses map[string]string) Get {
	return func(query url.Values, doc any) error {
		text, ok := responses[query.Encode()]
		if !ok {
			return fmt.Errorf("unexpected query %s", query.Encode())
		}
		return xml.Unmarshal([]byte(text), doc)
	}
}

func listed(truncated bool, elements string) string {
	return fmt.Sprintf("<ListVersionsResult><MaxKeys>2</MaxKeys><IsTruncated>%t</IsTruncated>%s</ListVersionsResult>", truncated, elements)
}

func TestAPageHasDecodedKeysInTheirOrder(t *testing.T) {
	const encoded = "<EncodingType>url</EncodingType>"
	for elements, want := range map[string]Page{
		encoded + "<DeleteMarker><Key>a+%2B</Key><VersionId>2</VersionId></DeleteMarker><Version><Key>a+%2B</Key><Size>3</Size></Version>" +
			"<CommonPrefixes><Prefix>b%20/</Prefix></CommonPrefixes><NextKeyMarker>b%20/</NextKeyMarker>": {
			Entries: []Entry{{Key: "a +", Version: "2", DeleteMarker: true}, {Key: "a +", Size: 3}}, Folders: []string{"b /"}, Next: Position{Key: "b /"},
		},
		// A store that ignores encoding-type.
		"<Contents><Key>a+%2B</Key></Contents>": {Entries: []Entry{{Key: "a+%2B"}}},
		// Ceph's marker.
		encoded + "<Version><Key>a%2Bb</Key></Version><NextKeyMarker>a+b</NextKeyMarker>": {Entries: []Entry{{Key: "a+b"}}, Next: Position{Key: "a+b"}},
	} {
		var got Page
		if err := xml.Unmarshal([]byte(listed(false, elements)), &got); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: %+v, %v", elements, got, err)
		}
	}
}

func TestAListingIsCompleteOrFails(t *testing.T) {
	const (
		objects, versions = "encoding-type=url&list-type=2&prefix=", "encoding-type=url&prefix=&versions="
		a, b              = "<Version><Key>a</Key></Version>", "<Version><Key>b</Key></Version>"
		token             = "<NextContinuationToken>t</NextContinuationToken>"
	)
	for name, c := range map[string]struct {
		versions  bool
		responses map[string]string
		want      string
	}{
		"objects": {false, map[string]string{objects: listed(true, a+token), "continuation-token=t&" + objects: listed(false, b)}, "ab."},
		"versions": {true, map[string]string{
			versions: listed(true, a+"<NextKeyMarker>a</NextKeyMarker><NextVersionIdMarker>1</NextVersionIdMarker>"),
			"encoding-type=url&key-marker=a&prefix=&version-id-marker=1&versions=": listed(false, b),
		}, "ab."},
		"no marker":      {true, map[string]string{versions: listed(true, a)}, "the listing is truncated"},
		"the same token": {false, map[string]string{objects: listed(true, a+token), "continuation-token=t&" + objects: listed(true, a+token)}, "athe listing is truncated"},
		"a web page":     {false, map[string]string{objects: "<html><body>Welcome</body></html>"}, "the document html is not a listing"},
	} {
		got := ""
		for page, err := range (Listing{Versions: c.versions}).Pages(script(c.responses)) {
			if err != nil {
				got += err.Error()
				continue
			}
			for _, e := range page.Entries {
				got += e.Key
			}
		}
		if !strings.HasPrefix(got+".", c.want) {
			t.Errorf("%s: %s, want %s", name, got, c.want)
		}
	}
}

func TestListBucketsJoinsItsPages(t *testing.T) {
	page := func(name, token string) string {
		return "<ListAllMyBucketsResult><Buckets><Bucket><Name>" + name + "</Name><CreationDate>2026-01-02T03:04:05.000Z</CreationDate></Bucket></Buckets>" +
			"<ContinuationToken>" + token + "</ContinuationToken></ListAllMyBucketsResult>"
	}
	all, err := ListBuckets(nil, script(map[string]string{"": page("a", "t"), "continuation-token=t": page("b", "")}))
	if err != nil || len(all.Buckets) != 2 || all.Buckets[1].Name != "b" || all.Buckets[1].Created().Second() != 5 {
		t.Errorf("%+v, %v", all, err)
	}
	if _, err := ListBuckets(nil, script(map[string]string{"": "<html/>"})); err == nil {
		t.Error("a web page passes for an empty list")
	}
}
