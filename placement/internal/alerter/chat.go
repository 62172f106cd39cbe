package alerter

// Chats are told apart by their webhook's URL. All get "text" in a code block, which Slack-compatible chats
// and users' own receivers read; Slack, Discord and Teams get their own fields besides.

import (
	"bytes"
	"encoding/json"
	"net/http"
	"net/url"
	"regexp"
	"strings"
)

const (
	// chatBytesMax is below the sizes at which Slack splits a message, and ntfy turns it into an attachment.
	chatBytesMax = 3800
	// Discord rejects more than 2,000 characters.
	discordBytesMax = 1900
	// Teams rejects more than 28 KB, and a card needs some 80 bytes more for each line.
	teamsBytesMax = 3000
)

// The paths count, and not the hosts, because the services have several and a proxy may stand before them.
var (
	discordPath = regexp.MustCompile(`/api(/v\d+)?/webhooks/\d+/[^/]+/?$`)
	teamsPath   = regexp.MustCompile(`/workflows/[^/]+/triggers/[^/]+/paths/invoke/?$`)
	slackPath   = regexp.MustCompile(`^/services/T\w+/B\w+/\w+/?$`)
)

// chatText keeps text from ending its code block, and from becoming a link or a mention. It uses no HTML
// entities, because chats other than Slack show them literally in a code block.
var chatText = strings.NewReplacer("<", "‹", ">", "›", "`", "'", "@", "@\u200b", "://", ":\u200b//")

type object = map[string]any

// chatBody returns the JSON for the webhook at u. It adds to u and header what the chat needs there.
func chatBody(m message, u *url.URL, header http.Header) string {
	text := chatText.Replace(m.title + "\n" + m.body())
	atDiscord := strings.Contains(u.Hostname(), "discord")
	var body object
	switch {
	case discordPath.MatchString(u.Path):
		body = discordMessage(shortenLines(text, discordBytesMax))
		if !atDiscord {
			body["text"] = body["content"]
		}
		query := u.Query()
		query.Set("wait", "true") // or else a message that is not saved is no error
		u.RawQuery = query.Encode()
		header.Set("User-Agent", "DiscordBot (ashlar, 1)")
	case atDiscord: // its Slack-compatible URL
		body = object{"text": codeBlock(shortenLines(text, discordBytesMax))}
	case teamsPath.MatchString(u.Path):
		// A card evaluates {{DATE(…)}} even in plain text.
		body = teamsMessage(shortenLines(strings.ReplaceAll(text, "{", "{\u200b"), teamsBytesMax))
	case slackPath.MatchString(u.Path):
		body = slackMessage(text)
	default:
		body = object{"text": codeBlock(shortenLines(text, chatBytesMax))}
	}
	var out bytes.Buffer
	encoder := json.NewEncoder(&out)
	encoder.SetEscapeHTML(false) // it would count towards the limit of Teams
	_ = encoder.Encode(body)     // strings, numbers and lists cannot fail
	return out.String()
}

// shortenLines drops entire lines, because a command that is cut short could name another disk.
func shortenLines(text string, bytesMax int) string {
	if len(text) <= bytesMax {
		return text
	}
	return text[:strings.LastIndexByte(text[:bytesMax], '\n')+1] + "… ashlar status has the rest.\n"
}

func codeBlock(text string) string { return "```\n" + text + "```" }

// discordMessage follows "Execute Webhook" in Discord's API reference.
func discordMessage(text string) object {
	const suppressEmbeds = 1 << 2
	return object{"content": codeBlock(text), "allowed_mentions": object{"parse": []string{}}, "flags": suppressEmbeds}
}

// slackMessage has a rich text block, which Slack does not parse for markup. Notifications show "text".
func slackMessage(text string) object {
	preformatted := object{"type": "rich_text_preformatted", "elements": []object{{"type": "text", "text": shortenLines(text, chatBytesMax)}}}
	return object{
		"text":         codeBlock(shortenLines(strings.ReplaceAll(text, "&", "&amp;"), chatBytesMax)),
		"blocks":       []object{{"type": "rich_text", "elements": []object{preformatted}}},
		"unfurl_links": false, "unfurl_media": false,
	}
}

// teamsMessage is an Adaptive Card for the trigger "When a Teams webhook request is received". It uses
// RichTextBlock, because TextBlock is Markdown.
func teamsMessage(text string) object {
	var blocks []object
	for paragraph := range strings.SplitSeq(strings.TrimSuffix(text, "\n"), "\n\n") {
		spacing := "Default"
		for line := range strings.SplitSeq(paragraph, "\n") {
			run := object{"type": "TextRun", "text": line}
			if len(blocks) == 0 {
				run["weight"] = "Bolder"
			}
			blocks = append(blocks, object{"type": "RichTextBlock", "spacing": spacing, "inlines": []object{run}})
			spacing = "None"
		}
	}
	card := object{"$schema": "http://adaptivecards.io/schemas/adaptive-card.json", "type": "AdaptiveCard", "version": "1.2", "body": blocks}
	return object{
		"type": "message", "text": codeBlock(text),
		"attachments": []object{{"contentType": "application/vnd.microsoft.card.adaptive", "contentUrl": nil, "content": card}},
	}
}
