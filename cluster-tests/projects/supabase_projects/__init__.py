"""Compares Supabase projects on PostgreSQL and on AeroDB. See README.md for the method."""
