package find

import (
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"time"

	"ashlar/s3gw/search"
	"ashlar/tools/internal/cli/ui"
)

// Text is a match as one line for people.
func Text(m *search.Match) string {
	return fmt.Sprintf("%s %13d  %-11s  %s", m.Modified.UTC().Format(time.RFC3339), m.Size, plain(m.StorageClass), plain(m.Key))
}

// plain quotes text that a terminal would not show as it is, or that looks quoted.
func plain(text string) string {
	if strings.HasPrefix(text, `"`) || strings.TrimSpace(text) != text || strings.ContainsFunc(text, func(r rune) bool { return !strconv.IsPrint(r) }) {
		return strconv.Quote(text)
	}
	return text
}

// JSON is a line for programs. It escapes the control characters, too, that JSON allows.
func JSON(l *search.Line) string {
	text, _ := json.Marshal(l) // it was decoded from JSON
	return string(ui.EscapeJSON(text))
}
