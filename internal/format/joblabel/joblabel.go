// Package joblabel defines how messages, alarms and retries refer to a job.
package joblabel

import (
	"strconv"
	"strings"
)

// FirstRun is the label by which the retry of a single job names the original job.
const FirstRun = "entropy.first-run"

// Resumed is the label of a retry that starts with the files of the job that it retries; its value is "yes".
const Resumed = "entropy.resumed"

// Of returns a job's label, such as "12 (train)". It uses the ID if the job has no number, and omits an empty name.
func Of(id string, number uint64, name string) string {
	if number > 0 {
		id = strconv.FormatUint(number, 10)
	}
	if name == "" {
		return id
	}
	return id + " (" + name + ")"
}

// Mentions reports whether text contains a job's generated ID. It ignores a shorter ID, which the user chose and which
// might also be a word of the text.
func Mentions(text, id string) bool {
	const generatedLength = 36
	return len(id) >= generatedLength && strings.Contains(text, id)
}

// Replace returns text with a job's ID replaced by its number and name, as in "job 12 (train)", or "12.3" for a member.
func Replace(text, id string, number uint64, name string) string {
	label := Of(id, number, name)
	return strings.NewReplacer(id+".", Of(id, number, "")+".", "array "+id, "array "+label, "job "+id, "job "+label, id, "job "+label).Replace(text)
}
