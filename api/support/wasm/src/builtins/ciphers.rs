//! AES in the modes GCM, CBC, CTR and KW.

use aes::cipher::consts::U16;
use aes::cipher::{
    Array, BlockCipherDecrypt, BlockCipherEncrypt, BlockModeDecrypt, BlockModeEncrypt, InnerIvInit,
    KeyInit, StreamCipher,
};
use aes::{Aes128, Aes192, Aes256, Block};
use aes_kw::{AesKw, InnerInit};
use ctr::{Ctr32BE, Ctr128BE, CtrCore};
use ghash::GHash;
use ghash::universal_hash::UniversalHash;
use subtle::ConstantTimeEq;

use super::BuiltinResult;

const BLOCK_BYTES: usize = 16;
/// A GCM nonce of this size is used as it is. Others are hashed.
const PLAIN_NONCE_BYTES: usize = 12;
/// The tag lengths that NIST SP 800-38D allows.
const TAG_BYTES: [usize; 7] = [4, 8, 12, 13, 14, 15, 16];
/// What key wrapping adds.
const WRAPPING_BYTES: usize = 8;
const NOT_AUTHENTIC: &str = "the data was changed, or belongs to another key";

trait AesCipher: BlockCipherEncrypt<BlockSize = U16> + BlockCipherDecrypt + KeyInit {}

impl<C: BlockCipherEncrypt<BlockSize = U16> + BlockCipherDecrypt + KeyInit> AesCipher for C {}

pub(super) struct AesOperation<'a> {
    pub(super) mode: &'a str,
    pub(super) encrypts: bool,
    pub(super) key: &'a [u8],
    pub(super) iv: &'a [u8],
    /// The authenticated data and the tag length of GCM.
    pub(super) additional: &'a [u8],
    pub(super) tag_bytes: usize,
}

impl AesOperation<'_> {
    pub(super) fn apply(&self, data: &[u8]) -> BuiltinResult {
        match self.key.len() {
            16 => self.apply_with::<Aes128>(data),
            24 => self.apply_with::<Aes192>(data),
            _ => self.apply_with::<Aes256>(data),
        }
    }

    fn apply_with<C: AesCipher>(&self, data: &[u8]) -> BuiltinResult {
        let cipher =
            C::new_from_slice(self.key).map_err(|_| "an AES key has 16, 24 or 32 bytes")?;
        match self.mode {
            "gcm" => self.apply_gcm(&cipher, data),
            "cbc" => self.apply_cbc(cipher, data),
            "kw" => self.apply_key_wrap(cipher, data),
            "ctr" => {
                let mut output = data.to_vec();
                Ctr128BE::from_core(CtrCore::inner_iv_init(cipher, &self.read_iv()?))
                    .apply_keystream(&mut output);
                Ok(output)
            }
            other => Err(format!("the AES mode {other:?} is not supported")),
        }
    }

    fn read_iv(&self) -> BuiltinResult<Block> {
        Block::try_from(self.iv).map_err(|_| "the initialization vector must have 16 bytes".into())
    }

    fn apply_cbc<C: AesCipher>(&self, cipher: C, data: &[u8]) -> BuiltinResult {
        let iv = self.read_iv()?;
        let mut output = data.to_vec();
        let (blocks, []) = Array::slice_as_chunks_mut(&mut output) else {
            return Err("the data is not a multiple of the block length".to_owned());
        };
        if self.encrypts {
            cbc::Encryptor::inner_iv_init(cipher, &iv).encrypt_blocks(blocks);
        } else {
            cbc::Decryptor::inner_iv_init(cipher, &iv).decrypt_blocks(blocks);
        }
        Ok(output)
    }

    fn apply_key_wrap<C: AesCipher>(&self, cipher: C, data: &[u8]) -> BuiltinResult {
        let wrapper = AesKw::inner_init(cipher);
        let mut output = vec![0; data.len() + WRAPPING_BYTES];
        let written = if self.encrypts {
            wrapper.wrap_key(data, &mut output)
        } else {
            wrapper.unwrap_key(data, &mut output)
        };
        let length = written.map_err(|error| error.to_string())?.len();
        output.truncate(length);
        Ok(output)
    }

    /// The `aes-gcm` crate fixes the lengths of the nonce and the tag in its types, whereas
    /// JavaScript chooses them in each call.
    fn apply_gcm<C: AesCipher>(&self, cipher: &C, data: &[u8]) -> BuiltinResult {
        if self.iv.is_empty() || !TAG_BYTES.contains(&self.tag_bytes) {
            return Err("GCM needs a nonce, and a tag of 4, 8 or 12 to 16 bytes".to_owned());
        }
        let mut hash_key = Block::default();
        cipher.encrypt_block(&mut hash_key);
        let hash = |first: &[u8], second: &[u8]| {
            let mut hash = GHash::new(&hash_key);
            hash.update_padded(first);
            hash.update_padded(second);
            let bits = ((first.len() as u128) << 64 | second.len() as u128) * 8;
            hash.update_padded(&bits.to_be_bytes());
            hash.finalize()
        };
        let mut counter = Block::default();
        if self.iv.len() == PLAIN_NONCE_BYTES {
            counter[..PLAIN_NONCE_BYTES].copy_from_slice(self.iv);
            counter[BLOCK_BYTES - 1] = 1;
        } else {
            counter = hash(&[], self.iv);
        }
        let mut stream = Ctr32BE::from_core(CtrCore::inner_iv_init(cipher, &counter));
        // The first block of the key stream masks the tag.
        let mut mask = [0; BLOCK_BYTES];
        stream.apply_keystream(&mut mask);
        let compute_tag = |ciphertext: &[u8]| -> Vec<u8> {
            let masked = hash(self.additional, ciphertext).into_iter().zip(mask);
            masked.map(|(byte, mask)| byte ^ mask).take(self.tag_bytes).collect()
        };
        let mut output = Vec::with_capacity(data.len() + self.tag_bytes);
        if self.encrypts {
            output.extend_from_slice(data);
            stream.apply_keystream(&mut output);
            output.extend(compute_tag(&output));
        } else {
            let length = data.len().checked_sub(self.tag_bytes).ok_or(NOT_AUTHENTIC)?;
            let (ciphertext, tag) = data.split_at(length);
            if !bool::from(compute_tag(ciphertext).ct_eq(tag)) {
                return Err(NOT_AUTHENTIC.to_owned());
            }
            output.extend_from_slice(ciphertext);
            stream.apply_keystream(&mut output);
        }
        Ok(output)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Test cases 4 and 5 of the GCM specification, with nonces of 12 and 8 bytes.
    #[test]
    fn gcm_matches_its_test_vectors_and_refuses_changed_data() {
        let decode = |text| hex::decode(text).unwrap();
        let key = decode("feffe9928665731c6d6a8f9467308308");
        let additional = decode("feedfacedeadbeeffeedfacedeadbeefabaddad2");
        let plain = decode(
            "d9313225f88406e5a55909c5aff5269a86a7a9531534f7da2e4c303d8a318a72\
             1c3c0c95956809532fcf0e2449a6b525b16aedf5aa0de657ba637b39",
        );
        for (iv, tag) in [
            ("cafebabefacedbaddecaf888", "5bc94fbc3221a5db94fae95ae7121a47"),
            ("cafebabefacedbad", "3612d2e79e3b0785561be14aaca2fccb"),
        ] {
            let iv = decode(iv);
            let seal = AesOperation {
                mode: "gcm",
                encrypts: true,
                key: &key,
                iv: &iv,
                additional: &additional,
                tag_bytes: 16,
            };
            let mut sealed = seal.apply(&plain).unwrap();
            assert_eq!(hex::encode(&sealed[plain.len()..]), tag);
            let open = AesOperation { encrypts: false, ..seal };
            assert_eq!(open.apply(&sealed).unwrap(), plain);
            sealed[0] ^= 1;
            assert_eq!(open.apply(&sealed).unwrap_err(), NOT_AUTHENTIC);
            assert_eq!(open.apply(&[]).unwrap_err(), NOT_AUTHENTIC);
        }
    }
}
