package handfast

import (
	"encoding/base64"
	"encoding/json"
	"slices"
	"strings"
	"time"
)

// Message is a body with optional properties.
type Message struct {
	Body []byte
	// Label describes the message to an operator.
	Label string
	// OrderKey keeps the messages of one key in order.
	OrderKey string
	// Headers has the last value of a name that the sender has repeated.
	Headers map[string]string
	// DeliverAt schedules a message that is sent. It is zero in a received message.
	DeliverAt time.Time
}

// Text returns a message with this body.
func Text(body string) Message { return Message{Body: []byte(body)} }

// Received is a message from a queue.
type Received struct {
	Message
	// ID is the same at each delivery.
	ID string
	// Attempts counts the earlier failures that the message has caused, and Abandoned those with an unknown cause.
	Attempts, Abandoned int
}

// record is a message in the server's JSON.
type record struct {
	ID        string         `json:"id,omitempty"`
	Body      string         `json:"body"`
	Encoding  string         `json:"body_encoding"`
	Label     string         `json:"label,omitempty"`
	Key       string         `json:"key,omitempty"`
	Headers   []headerRecord `json:"headers,omitempty"`
	DeliverAt string         `json:"deliver_at,omitempty"`
	Attempts  int            `json:"attempts,omitempty"`
	Abandoned int            `json:"abandoned,omitempty"`
}

type headerRecord struct {
	Name     string `json:"name"`
	Value    string `json:"value"`
	Encoding string `json:"value_encoding"`
}

func encode(messages []Message) ([]byte, error) {
	toBase64 := base64.StdEncoding.EncodeToString
	var records []record
	for _, message := range messages {
		next := record{Body: toBase64(message.Body), Encoding: "base64", Label: message.Label, Key: message.OrderKey}
		for name, value := range message.Headers {
			next.Headers = append(next.Headers, headerRecord{name, toBase64([]byte(value)), "base64"})
		}
		// The server refuses a repeated SendOnce whose headers have another order.
		slices.SortFunc(next.Headers, func(a, b headerRecord) int { return strings.Compare(a.Name, b.Name) })
		if !message.DeliverAt.IsZero() {
			next.DeliverAt = message.DeliverAt.UTC().Format("2006-01-02T15:04:05.000Z")
		}
		records = append(records, next)
	}
	return json.Marshal(records)
}

func decode(records []record) ([]Received, error) {
	var messages []Received
	for _, next := range records {
		body, err := decodeBytes(next.Body, next.Encoding)
		if err != nil {
			return nil, err
		}
		message := Message{Body: body, Label: next.Label, OrderKey: next.Key, Headers: map[string]string{}}
		for _, header := range next.Headers {
			value, err := decodeBytes(header.Value, header.Encoding)
			if err != nil {
				return nil, err
			}
			message.Headers[header.Name] = string(value)
		}
		messages = append(messages, Received{message, next.ID, next.Attempts, next.Abandoned})
	}
	return messages, nil
}

func decodeBytes(text, encoding string) ([]byte, error) {
	if encoding == "base64" {
		return base64.StdEncoding.DecodeString(text)
	}
	return []byte(text), nil
}
