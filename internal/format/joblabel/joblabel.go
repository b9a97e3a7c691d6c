// Package joblabel formats the labels that identify jobs in alarms.
package joblabel

import "strconv"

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
