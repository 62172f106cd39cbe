package s3gw

import (
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	awss3 "github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
)

func inventoryDocument(target string) string {
	return "<InventoryConfiguration><Id>list</Id><IsEnabled>true</IsEnabled><Filter><Prefix>k</Prefix></Filter><Destination><S3BucketDestination>" +
		"<Format>CSV</Format><Bucket>arn:aws:s3:::" + target + "</Bucket><Prefix>in</Prefix></S3BucketDestination></Destination>" +
		"<Schedule><Frequency>Daily</Frequency></Schedule><IncludedObjectVersions>Current</IncludedObjectVersions>" +
		"<OptionalFields><Field>Size</Field></OptionalFields></InventoryConfiguration>"
}

func inventorySample(id string) *awss3.PutBucketInventoryConfigurationInput {
	return &awss3.PutBucketInventoryConfigurationInput{Bucket: aws.String("bucket"), Id: &id, InventoryConfiguration: &types.InventoryConfiguration{
		Id: &id, IsEnabled: aws.Bool(false), Filter: &types.InventoryFilter{Prefix: aws.String("a&b/")}, IncludedObjectVersions: "All",
		Schedule: &types.InventorySchedule{Frequency: "Weekly"}, OptionalFields: []types.InventoryOptionalField{"ETag", "Size"},
		Destination: &types.InventoryDestination{S3BucketDestination: &types.InventoryS3BucketDestination{
			Bucket: aws.String("arn:aws:s3:::bucket"), Format: "Parquet", Prefix: aws.String("in"), AccountId: aws.String(testAccount),
			Encryption: &types.InventoryEncryption{SSES3: &types.SSES3{}},
		}},
	}}
}

func TestInventoryConfigurations(t *testing.T) {
	t.Parallel()
	g := startEncrypted(t, true)
	a, b := inventorySample("a"), inventorySample("b")
	b.InventoryConfiguration.Destination.S3BucketDestination.Encryption = &types.InventoryEncryption{SSEKMS: &types.SSEKMS{KeyId: aws.String("key")}}
	listed := func(want ...types.InventoryConfiguration) {
		t.Helper()
		out, err := g.sdk().ListBucketInventoryConfigurations(t.Context(), &awss3.ListBucketInventoryConfigurationsInput{Bucket: a.Bucket})
		if err != nil || *out.IsTruncated || !reflect.DeepEqual(out.InventoryConfigurationList, want) {
			t.Fatalf("listed %+v, %v", out, err)
		}
	}
	listed()
	for _, in := range []*awss3.PutBucketInventoryConfigurationInput{inventorySample("b"), b, a} {
		if _, err := g.sdk().PutBucketInventoryConfiguration(t.Context(), in); err != nil {
			t.Fatal(err)
		}
		out, err := g.sdk().GetBucketInventoryConfiguration(t.Context(), &awss3.GetBucketInventoryConfigurationInput{Bucket: in.Bucket, Id: in.Id})
		if err != nil || !reflect.DeepEqual(out.InventoryConfiguration, in.InventoryConfiguration) {
			t.Fatalf("got %+v, %v", out, err)
		}
	}
	listed(*a.InventoryConfiguration, *b.InventoryConfiguration)
	g.do(t, testCall{method: "DELETE", target: "/bucket?inventory&id=a"}).want(t, 204, "")
	listed(*b.InventoryConfiguration)
	for _, method := range []string{"GET", "DELETE"} {
		g.do(t, testCall{method: method, target: "/bucket?inventory&id=a"}).want(t, 404, "NoSuchConfiguration")
		g.do(t, testCall{method: method, target: "/nobucket?inventory"}).want(t, 404, "NoSuchBucket")
	}
	for n := 2; n <= 101; n++ {
		_, err := g.sdk().PutBucketInventoryConfiguration(t.Context(), inventorySample(fmt.Sprint(n)))
		if n <= 100 && err != nil || n > 100 && codeOf(err) != "TooManyConfigurations" {
			t.Fatalf("configuration %d: %v", n, err)
		}
	}
}

func TestInventoryRejections(t *testing.T) {
	t.Parallel()
	g := startReal(t, "bucket", func(o *Options) { o.Credentials = known{cast(t)} })
	g.do(t, testCall{method: "PUT", target: "/theirs", key: "AKIDOTHER", secret: testSecret}).want(t, 200, "")
	for _, c := range []struct{ good, bad, code, names string }{
		{"CSV", "ORC", "NotImplemented", "ORC"},
		{"CSV", "csv", "MalformedXML", "Format"},
		{"Daily", "Hourly", "MalformedXML", "Weekly"},
		{"Current", "Some", "MalformedXML", "IncludedObjectVersions"},
		{"<IsEnabled>true</IsEnabled>", "", "MalformedXML", "IsEnabled"},
		{"<Filter>", "<Filter><Tag/>", "MalformedXML", "Filter"},
		{"Size", "Colour", "MalformedXML", "Colour"},
		{"Size", "ObjectLockEventHoldStatus", "NotImplemented", "ObjectLockEventHoldStatus"},
		{">list<", ">other<", "IdMismatch", "other"},
		{">list<", ">a/b<", "InvalidArgument", "Id"},
		{">in<", ">" + strings.Repeat("x", 801) + "<", "InvalidArgument", "800"},
		{"arn:aws:s3:::", "", "InvalidS3DestinationBucket", "ARN"},
		{":bucket", ":nowhere", "InvalidS3DestinationBucket", "nowhere"},
		{":bucket", ":theirs", "InvalidS3DestinationBucket", "another account"},
		{"<Format>", "<AccountId>9</AccountId><Format>", "InvalidS3DestinationBucket", "AccountId"},
		{"<Format>", "<Encryption><SSE-KMS/></Encryption><Format>", "MalformedXML", "KeyId"},
		{"<Format>", "<Encryption><SSE-S3/></Encryption><Format>", "KMS.NotFoundException", "key"},
	} {
		a := g.do(t, testCall{method: "PUT", target: "/bucket?inventory&id=list", body: strings.Replace(inventoryDocument("bucket"), c.good, c.bad, 1)})
		if a.code != c.code || !strings.Contains(between(a.body, "<Message>", "</Message>"), c.names) {
			t.Errorf("%.40q for %q: %s, want %s naming %s", c.bad, c.good, a.body, c.code, c.names)
		}
	}
	g.do(t, testCall{method: "GET", target: "/bucket?inventory&id=list"}).want(t, 404, "NoSuchConfiguration")
}
