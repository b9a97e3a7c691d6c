package api

import (
	"net/http"

	"github.com/entropy-fabric/entropy/api/actions"
)

func (s *Server) listExecutors(w *response, r *http.Request) error {
	if err := noQuery(r); err != nil {
		return err
	}
	list := actions.ExecutorList{Executors: []actions.ExecutorInfo{}}
	if s.conf.Executors != nil {
		all, err := s.conf.Executors(r.Context())
		if err != nil {
			return err
		}
		list.Executors = append(list.Executors, all...)
	}
	return answer(w, http.StatusOK, list)
}

func (s *Server) listCommands(w *response, r *http.Request) error {
	if err := noQuery(r); err != nil {
		return err
	}
	list := actions.CommandList{Commands: []actions.CommandInfo{}}
	if s.conf.Commands != nil {
		all, err := s.conf.Commands(r.Context())
		if err != nil {
			return err
		}
		list.Commands = append(list.Commands, all...)
	}
	return answer(w, http.StatusOK, list)
}
