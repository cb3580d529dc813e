//! Authenticates to a ZooKeeper server using a section of a JAAS file, and prints the identities that the server
//! assigns to the connection.
//!
//! ```text
//! cargo run -p zebu-sasl --example who_am_i -- 127.0.0.1:2181 zookeeper/localhost jaas.conf Client krb5.conf
//! ```

use std::error::Error;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::path::Path;

use zebu_sasl::{ClientLogin, ClientStep, JaasFile, Service};

const SASL: i32 = 102;
const WHO_AM_I: i32 = 107;

fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [address, principal, jaas, section, krb5_conf] = arguments.as_slice() else {
        return Err("arguments: ADDRESS SERVICE/HOST JAAS_FILE SECTION KRB5_CONF".into());
    };
    let jaas = JaasFile::read(Path::new(jaas), &|_| None)?;
    let login = ClientLogin::new(
        Service::Clients,
        jaas.needed_section(section)?,
        Some(Path::new(krb5_conf)),
    )?;
    let mut exchange = login.exchange(principal)?;

    let mut server = TcpStream::connect(address)?;
    // Connect request fields: protocol version, last zxid, timeout in milliseconds, session id, password, and whether a
    // read-only server is acceptable.
    let connect = [
        &[0; 12][..],
        &30_000_i32.to_be_bytes(),
        &[0; 8],
        &16_i32.to_be_bytes(),
        &[0; 17],
    ]
    .concat();
    send(&mut server, &connect)?;
    receive(&mut server)?;

    let mut reply = Vec::new();
    while let ClientStep::Send(token) = exchange.step(&reply)? {
        let length = i32::try_from(token.len())?.to_be_bytes();
        send(
            &mut server,
            &[&1_i32.to_be_bytes()[..], &SASL.to_be_bytes(), &length, &token].concat(),
        )?;
        reply = receive(&mut server)?.split_off(16);
        // Strip the token's length prefix. A length of −1 means a null buffer.
        reply.drain(..4);
    }

    send(&mut server, &[2_i32.to_be_bytes(), WHO_AM_I.to_be_bytes()].concat())?;
    let identities = receive(&mut server)?.split_off(20);
    let mut rest = identities.as_slice();
    while !rest.is_empty() {
        println!("{}:{}", text(&mut rest)?, text(&mut rest)?);
    }
    Ok(())
}

fn send(server: &mut TcpStream, frame: &[u8]) -> Result<(), Box<dyn Error>> {
    server.write_all(&[&i32::try_from(frame.len())?.to_be_bytes(), frame].concat())?;
    Ok(())
}

/// Receives a frame. Replies begin with an xid, a zxid and an error code.
fn receive(server: &mut TcpStream) -> Result<Vec<u8>, Box<dyn Error>> {
    let mut length = [0; 4];
    server.read_exact(&mut length)?;
    let mut frame = vec![0; u32::from_be_bytes(length) as usize];
    server.read_exact(&mut frame)?;
    Ok(frame)
}

fn text(bytes: &mut &[u8]) -> Result<String, Box<dyn Error>> {
    let (length, rest) = bytes.split_first_chunk().ok_or("incomplete text")?;
    let (text, rest) = rest
        .split_at_checked(u32::from_be_bytes(*length) as usize)
        .ok_or("incomplete text")?;
    *bytes = rest;
    Ok(String::from_utf8(text.to_vec())?)
}
