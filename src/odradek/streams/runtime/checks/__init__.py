"""Checks that an application's input and stored state still fit its program."""
