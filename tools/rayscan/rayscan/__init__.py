"""Finds the names of Ray that packages use, and checks each on Mobula."""
