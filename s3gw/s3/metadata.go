package s3

import (
	"mime"
	"net/http"
	"strings"
	"unicode/utf8"
)

// User metadata is text, but headers hold ASCII. S3 encodes other text by RFC 2047 in responses, and
// decodes it in requests.

// DecodedMetadata is UserMetadata with the values decoded. One that is not well encoded
// stays as it is.
func DecodedMetadata(h http.Header) (map[string]string, error) {
	var words mime.WordDecoder
	return userMetadata(h, func(value string) string {
		if text, err := words.DecodeHeader(value); err == nil {
			return text
		}
		return value
	})
}

// EncodeMetadata returns a value fit for a header: as it is, or as words of RFC 2047. Bytes
// that are not UTF-8 are taken for ISO-8859-1.
func EncodeMetadata(value string) string {
	if !utf8.ValidString(value) {
		runes := make([]rune, len(value))
		for i := range runes {
			runes[i] = rune(value[i])
		}
		value = string(runes)
	}
	plain, total := 0, 0
	for _, r := range value {
		total++
		if ' ' <= r && r <= '~' || r == '\t' {
			plain++
		}
	}
	if 2*plain > total { // what stays readable by Q; the same as S3 chooses
		return mime.WordEncoder('Q').Encode("UTF-8", value)
	}
	return strings.ReplaceAll(mime.BEncoding.Encode("UTF-8", value), "=?UTF-8?b?", "=?UTF-8?B?")
}
