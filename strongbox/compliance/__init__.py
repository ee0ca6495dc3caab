"""The types with which roles describe their checks and their cryptographic assets."""
