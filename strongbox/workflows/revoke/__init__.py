"""Revokes principals and certificates, and has every server confirm that."""
